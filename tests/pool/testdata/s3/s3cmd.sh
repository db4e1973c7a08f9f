. "$(dirname "$0")/common.sh"
cat >.s3cfg <<END
[default]
host_base = $FIRST
host_bucket = $FIRST
ca_certs_file = $CA
END
exec 3>&2
s3cmd() { command s3cmd "$@" 2> >(tee -a log >&3); }
other() { s3cmd --host "$SECOND" --host-bucket "$SECOND" "$@"; }

make_tree tree
s3cmd ls | grep 's3://photos$'
s3cmd sync tree/ s3://photos/tree/
diff -r tree "$FILES/tree"
silent other sync --dry-run tree/ s3://photos/tree/
other info s3://photos/tree/large | grep "$(md5sum <tree/large | cut -d' ' -f1)"

echo 'from the mount' | tee tree/note >"$FILES/tree/note"
mkdir back
other sync s3://photos/tree/ back/
diff -r tree back

s3cmd cp --recursive s3://photos/tree/ s3://photos/copy/
diff -r tree "$FILES/copy"
s3cmd mv 's3://photos/copy/a+b=c&d' 's3://photos/copy/moved here'
cmp 'tree/a+b=c&d' "$FILES/copy/moved here"

rm -r tree/a
s3cmd sync --delete-removed tree/ s3://photos/tree/
no_files "$FILES/tree/a"
other del --recursive --force s3://photos
silent s3cmd ls s3://photos
no_files "$FILES/tree"
fails grep -E 'ERROR|Retrying|MD5' log
