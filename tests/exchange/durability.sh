#!/bin/bash
# durability.sh GOFS SYSTEM CLIENTS COMMAND...: serves a volume, mounts it on several clients, and runs a command.
# Client N, counted from 0, has a network namespace of its own, the mount point $W/clientN and the switch port portN.
GOFS=$1 SYSTEM=$2 CLIENTS=$3 TYPE="replica 3"
. "$(dirname "$0")/setup.sh"

MOUNT="$GOFS mount -o log-file=$W/clients.log"
case $SYSTEM in
gluster) gluster_up; MOUNT="glusterfs --volfile-server=$A --volfile-id=v" ;;
write-back) gofs_up auth.allow '10.98.1.*' performance.write-back always; MOUNT+=" $A:/v" ;;
close-waits) gofs_up auth.allow '10.98.1.*' performance.write-back never; MOUNT+=" $A:/v" ;;
no-full-sync) gofs_up auth.allow '10.98.1.*'; MOUNT+=",subtype=glusterfs $A:/v" ;;
esac

ip link add switch address 02:00:00:00:00:01 up type bridge
ip addr add 10.98.1.1/24 dev switch
for ((i = 0; i < CLIENTS; i++)); do
	ip netns add client$i
	ip link add port$i master switch up type veth peer name eth0 netns client$i
	ip -n client$i -batch - <<-END
		link set lo up
		link set eth0 up
		addr add 10.98.1.$((i + 2))/16 dev eth0
	END
	mkdir $W/client$i $M/$i
	eventually nsenter --net=/run/netns/client$i $MOUNT $W/client$i
done
eventually umount $M

GOFS_TESTED=$GOFS GOFS_CLIENTS_IN=$W "${@:4}"
echo observed
