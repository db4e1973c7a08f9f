// Package mgmt is the management protocol. The command line, mounts and bricks speak it with a daemon, daemons with
// each other, and a daemon with the admin sockets of its bricks.
//
// # Commands
//
// A Method declares a command once: its name, request, reply, and who may use it. To add one, declare it in the
// file of its topic, let the daemon answer it with Handle, and use Call in the command line.
//
// # Protocol
//
//  1. Every gofs TCP connection begins with the four bytes "gofs" and one byte that names the kind of stream. This
//     package speaks kind 'm'. The same five bytes are sent on unix sockets. Between daemons of a pool the kind is 'p',
//     and a greeting follows in which both prove that they know the pool's key (Greet).
//  2. Then, in both directions, frames: a length (32 bit, big endian, at most MaxFrame) and that many bytes of JSON,
//     one message.
//  3. A request has an id (from 1, chosen by the client) and a method. Its answer has the same id and either a body or
//     an error. Answers come in any order.
//  4. A message from the server with id 0 is news: the volfile of a volume that the client subscribed to has changed.
//
// A frame that is too long or is not JSON ends the connection and nothing else.
package mgmt
