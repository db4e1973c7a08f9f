// Package brickproc runs the brick processes of one node. It starts and stops them so that the wanted bricks run. It
// restarts a brick that dies, with backoff, and finds bricks that an earlier daemon started.
//
// A brick is found by its pid file, which the process keeps locked for as long as it lives. So a locked file is a live
// brick. An unlocked one is a dead brick, whatever number is in it. What a brick is doing it says itself on its admin
// socket.
//
// Bricks do not belong to the daemon: Close leaves them running. The same goes for the heal daemon, rebalances, the
// gateway and the NFS server. Processes for a single task (task.go) are waited for instead.
package brickproc
