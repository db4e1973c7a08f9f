// Package adopt moves a running GlusterFS pool to gofs, and back. docs/manual/migrating.md is for administrators.
//
// glusterd has the port of gofs's daemon, so the daemon cannot do this. Instead a short-lived agent runs on each node
// (agent.go), and the command's own process takes them all through the same steps (crew.go). Steps can be repeated, and
// each begins only when all nodes have finished the one before.
//
// # Adoption
//
//  1. Write the new pool's configuration on every node, in the stage Gathering (see mgmt.Handover).
//  2. Fence and kill glusterd, but not its bricks, and start the daemons. Clients fetch the gateway's volfile. Their
//     handshakes are held, so they go on using the old bricks.
//  3. When every client of the old bricks has arrived, answer the handshakes (Draining). Applications now wait.
//  4. When the old bricks have gone quiet, stop them. Any earlier, clients would silently drop what they have buffered.
//  5. Start the new bricks (Paused), and then let the applications go on (InService).
//
// # Undo
//
//  1. Give every directory a copy on every set. Hold the clients (Paused) until nothing is dirty, and stop the bricks
//     (Leaving).
//  2. Write what has changed into glusterd's definitions.
//  3. Stop the daemons and set their configuration aside. The gateways live on.
//  4. Lift the fence and start glusterd, again on a node that the others reject (awaitOldBricks). When its bricks are
//     up, send the clients there, and end the gateways.
//
// An adoption that has not stopped the old bricks is rolled back with the last two steps.
//
// # Invariant
//
// A node's gofs configuration lets bricks run only while its glusterd is fenced and has no brick process. Both the
// stage and the fence are on disk, so this holds after any crash (TestInterrupted in tests/adopt).
//
// # Locks
//
// Locks cannot be carried over. A client moves one by asking its old bricks, and does that only at its next call,
// however long it is idle. So the bricks of both systems would have to serve side by side
// (TestLocksCannotBeCarriedOver). On the way back, GlusterFS's bricks can only move locks that they have already.
package adopt
