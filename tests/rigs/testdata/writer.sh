#!/bin/sh
# writer.sh DIR copies a file into DIR again and again, and lists each copy whose cp succeeded in /root/copied.
# Like a database, it has more to write when it is told to stop, and creates /root/finished if that succeeded.
set -e
mkdir "$1"
cd "$1"
i=0 last=-1
trap 'last=$((i + 10))' TERM
while [ $i != $last ]; do
	i=$((i + 1))
	cp /shared/payload $i
	echo $i >>/root/copied
done
touch /root/finished
