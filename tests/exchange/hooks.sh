#!/bin/bash
# hooks.sh GOFS: gives GlusterFS and gofs the same commands, and compares how they call hook scripts. Each pool has two
# nodes, of which the second has no bricks. gofs is called as "gluster", as with the package gofs-gluster-compat.
GOFS=$1 TYPE="" WIDTH=0
. "$(dirname "$0")/setup.sh"
B=10.98.1.2
chmod 755 $W
ip netns add second
ip link add first type veth peer second netns second
ip link set first up
ip route add $B dev first src $A
ip -n second -batch - <<-END
	link set lo up
	link set second up
	addr add $B/16 dev second
END

# add_hooks WORKDIR LOG installs scripts that append their names and arguments to LOG.pre and LOG.post. All of them fail.
add_hooks() {
	cat >$2.sh <<-END
		#!/bin/sh
		dir=\${0%/*}
		echo "\${0##*/1/}\$(printf ' [%s]' "\$@")" >>$2.\${dir##*/}
		exit 1
	END
	chmod 755 $2.sh
	for dir in $1/hooks/1/{create,start,stop,delete,set,reset,add-brick,remove-brick}/{pre,post}; do
		mkdir -p $dir
		ln -s $2.sh $dir/S10
	done
	for name in S9 S10.rpmsave S10.rpmnew K10; do ln -s $2.sh $1/hooks/1/delete/pre/$name; done
}

volume() { gluster --mode=script volume "$@"; }
joined() { gluster peer status | grep 'Peer in Cluster (Connected)'; }
posted() { for node in 1 2; do [ $(wc -l <$W/$1$node.pre) = $(wc -l <$W/$1$node.post) ] || return; done; }
drained() { volume remove-brick v $1 status | grep completed; }

commands() { # commands NAME: runs them, and leaves the calls in $W/NAME.calls
	local b=$A:$W/$1-brick
	eventually gluster peer probe $B
	eventually joined
	[ $1 != gofs ] || $GOFS --gofsd-sock=$W/run2/gofsd.socket peer confirm
	volume create v ${b}1 force
	volume create w ${b}2 force
	volume start v
	volume start v && exit 1
	volume start v force
	eventually posted $1 # glusterd works out --first and --last only when it gets to a script
	volume start w
	volume set v user.note 'two words'
	volume set v ping-timeout 20 user.smb off
	volume set v no.such-option on && exit 1
	volume set all cluster.server-quorum-ratio 51
	volume reset v network.ping-timeout
	volume reset v
	volume add-brick v ${b}3 ${b}4 force
	volume remove-brick v ${b}4 force
	volume remove-brick v ${b}3 start
	eventually drained ${b}3
	volume remove-brick v ${b}3 commit
	volume delete v && exit 1
	eventually posted $1
	volume stop w
	volume stop w && exit 1
	eventually posted $1
	volume stop v
	volume delete v
	for node in 1 2; do eventually grep delete/post $W/$1$node.post; done
	cat $W/$1{1,2}.{pre,post} | sed 's/--gd-workdir=[^]]*/--gd-workdir=DIR/' >$W/$1.calls
}

mkdir $W/second
add_hooks /var/lib/glusterd $W/gluster1
add_hooks $W/second $W/gluster2
glusterd -N >/dev/null &
ip netns exec second sh -c "mount --bind $W/second /var/lib/glusterd; mount -t tmpfs tmpfs /run/gluster
	exec glusterd -N --xlator-option management.glusterd-sockfile=$W/second.socket" >/dev/null &
commands gluster
kill $(jobs -p)
wait

# glusterd's scripts are still in place. gofs must not run them without a link, which only the second node has.
mv /var/lib/glusterd/hooks/1/create/pre/{S10,S11}
rm $W/gluster1.pre
mkdir -p $W/bin $W/state2/hooks
ln -s $GOFS $W/bin/gluster
PATH=$W/bin:$PATH
add_hooks $W/state1 $W/gofs1
add_hooks $W/linked $W/gofs2
ln -s $W/linked/hooks $W/state2/hooks/glusterd
$GOFS daemon --address $A --workdir $W/state1 --rundir $W/run1 --logdir $W/log1 &
ip netns exec second $GOFS daemon --address $B --workdir $W/state2 --rundir $W/run2 --logdir $W/log2 &
export GOFS_SOCK=$W/run1/gofsd.socket
commands gofs
same gofs $W/gluster.calls $W/gofs.calls
[ ! -e $W/gluster1.pre ]

# A post script may give commands. A pre script that would trigger itself is refused, and its output is logged.
script() { printf '#!/bin/sh\n%s\n' "$2" | install /dev/stdin $W/state1/hooks/1/$1; }
script reset/pre/S20 'gluster volume reset w'
script reset/post/S20 'gluster volume set w user.by hook'
volume reset w
eventually grep 'S20.*Another transaction is in progress' $W/log1/gofsd.log
eventually grep user.by=hook $W/gofs2.post

# GlusterFS's own scripts share a volume through Samba, for which they read its options from --gd-workdir.
printf '#!/bin/sh\necho "CONFIGFILE: %s/smb.conf"; echo "PIDDIR: %s"\n' $W $W | install /dev/stdin $W/bin/smbd
ln -s /bin/true $W/bin/service
touch $W/smb.conf
mkdir $W/lib
mount --bind /var/lib $W/lib # without the tmpfs that hides them
for f in start/post/S30samba-start.sh stop/pre/S30samba-stop.sh; do cp $W/lib/glusterd/hooks/1/$f $W/state1/hooks/1/$f; done
volume set w user.smb enable
volume start w
eventually grep 'ran a hook script.*samba-start' $W/log1/gofsd.log
grep -x 'glusterfs:volume = w' $W/smb.conf
volume stop w
grep -x 'available = no' $W/smb.conf
echo compared
