#!/bin/sh
# gofuse32.sh DIR makes DIR/go.mod, with which gofs compiles for processors of 32 bits:
#	GOARCH=arm go build -modfile DIR/go.mod ./cmd/gofs
#
# go-fuse 2.12.1 does not compile there: it expects splice(2) to return 64 bits. This corrects a copy of it. "make" runs
# it by itself.
set -eu

dir=$1
mkdir -p "$dir"
go mod download github.com/hanwen/go-fuse/v2
from=$(go list -m -f '{{.Dir}}' github.com/hanwen/go-fuse/v2)
rm -rf "$dir/go-fuse"
cp -r "$from" "$dir/go-fuse"
chmod -R u+w "$dir/go-fuse"
sed -i 's/var \(s[nm]\) int64/var \1 int/' "$dir/go-fuse/splice/pair_linux.go"
cp go.mod "$dir/go.mod"
cp go.sum "$dir/go.sum"
# The program records this path, which therefore must not depend on where the working tree is.
go mod edit -replace "github.com/hanwen/go-fuse/v2=./$(realpath -s --relative-to=. "$dir")/go-fuse" "$dir/go.mod"
