# What the scripts of s3_programs_test.go share. They run in an empty home directory, with a key in AWS_ACCESS_KEY_ID and
# AWS_SECRET_ACCESS_KEY, the pool's certificate in $CA, HOST:PORT of two nodes in $FIRST and $SECOND, and the directory
# of the bucket photos in $FILES.
set -eu -o pipefail
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR

# make_tree DIR makes files with names that need escaping or sort oddly, and one that every program sends in parts.
make_tree() {
	mkdir -p "$1/a/b/c" "$1/a b" "$1/a-b" "$1/Übung/日本語"
	for name in plain .hidden a.txt a/b/c/deep 'a b/two  spaces' a-b/x 'Übung/日本語/é🙂' 'a+b=c&d' '100%' '%41%2F' \
		'what?#' "it's \"quoted\"" '<tag>' 'semi;colon:,@$' '(round)[square]{curly}' '~*!^|' -dash dots... \
		"$(printf 'long%.0s' $(seq 63))"; do
		echo "this is $name" >"$1/$name"
	done
	: >"$1/empty"
	head -c 17000000 /dev/urandom >"$1/large"
}

# fails COMMAND... is "! COMMAND", which set -e would ignore.
fails() { if "$@"; then return 1; fi; }

# silent COMMAND... succeeds if the command does, and prints nothing.
silent() {
	out=$("$@")
	[ -z "$out" ] || { echo "$out" && return 1; }
}

# no_files DIR succeeds if nothing but directories is left there.
no_files() { [ ! -e "$1" ] || silent find "$1" ! -type d; }

download() { curl --silent --show-error --fail --cacert "$CA" "$1"; }
