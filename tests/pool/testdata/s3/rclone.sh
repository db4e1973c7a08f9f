. "$(dirname "$0")/common.sh"
export RCLONE_CA_CERT=$CA
rclone config create first s3 provider=Other env_auth=true "endpoint=https://$FIRST"
rclone config create second s3 provider=Other env_auth=true "endpoint=https://$SECOND"
exec 3>&2
rclone() { command rclone "$@" 2> >(tee -a log >&3); }

make_tree tree
rclone lsd first: | grep ' photos$'
rclone sync tree first:photos/tree
diff -r tree "$FILES/tree"
rclone check tree second:photos/tree
rclone sync --combined changes tree second:photos/tree
fails grep -v '^=' changes

# rclone sends a file in parts from 200 MiB, or if it does not know the size.
cat tree/large | rclone rcat first:photos/piped
rclone cat second:photos/piped | cmp tree/large

echo 'from the mount' | tee tree/note >"$FILES/tree/note"
rclone sync second:photos/tree back
diff -r tree back
rclone check --download tree first:photos/tree

# It keeps the mtime in the metadata, which it changes by copying the object onto itself.
touch -d '2020-02-02 02:02:02' tree/plain
rclone sync tree first:photos/tree
rclone lsl second:photos/tree/plain | grep '2020-02-02 02:02:02'

rclone copy first:photos/tree first:photos/copy
diff -r tree "$FILES/copy"
rclone moveto 'first:photos/copy/a+b=c&d' 'first:photos/copy/moved here'
cmp 'tree/a+b=c&d' "$FILES/copy/moved here"
download "$(rclone link --expire 1h 'first:photos/tree/a b/two  spaces')" | cmp 'tree/a b/two  spaces'

rm -r tree/a
rclone sync tree first:photos/tree
no_files "$FILES/tree/a"
rclone delete second:photos
silent rclone lsf -R first:photos
no_files "$FILES/tree"
fails grep ERROR log # which its retries would hide
