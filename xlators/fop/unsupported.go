package fop

// BadFileXattr is on a copy that GlusterFS's scrubber has found corrupt.
const BadFileXattr = "trusted.bit-rot.bad-file"
