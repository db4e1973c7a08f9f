# changes.sh: sourced after setup.sh; changes of every kind, for a brick to miss.

before() { # before N: a tree that will be changed
	cd $M
	mkdir -p d$1/gone/deep d$1/moves/in d$1/stays
	for i in $(seq 20); do echo "file $i of $1" >d$1/file$i; done
	for i in $(seq 5); do echo "gone $i" >d$1/gone/deep/f$i; done
	echo inside >d$1/moves/in/f
	head -c 3000000 /dev/urandom >d$1/big
	head -c 300000 /dev/urandom >d$1/shrinks
	echo one >d$1/linked; ln d$1/linked d$1/linked2
	ln d$1/file1 d$1/stays/hard
	setfattr -n user.old -v old d$1/file2 d$1/stays
	sync -f .
	cd /
}

missed() { # missed N: what the brick misses
	cd $M
	mkdir -p d$1/new/deeper/deepest
	for i in $(seq 120); do echo "new $i" >d$1/new/f$i; done
	head -c 2000000 /dev/urandom >d$1/new/deeper/big
	ln -s ../f1 d$1/new/deeper/soft
	mkfifo d$1/new/deepest-fifo; mknod d$1/new/null c 1 3
	ln d$1/new/f1 d$1/new/deeper/hard
	echo again >d$1/new/f2; rm d$1/new/f3; mv d$1/new/f4 d$1/new/deeper/f4
	dd if=/dev/urandom of=d$1/big bs=4096 count=3 seek=100 conv=notrunc status=none
	dd if=/dev/urandom of=d$1/big bs=4096 count=1 seek=2000 conv=notrunc status=none
	truncate -s 1000 d$1/shrinks
	truncate -s 500000 d$1/file3
	echo more >>d$1/file4
	mv d$1/file5 d$1/renamed5
	mv d$1/file6 d$1/stays/moved6
	mv d$1/file7 d$1/file8
	mv d$1/moves d$1/stays/moved
	echo deep >d$1/stays/moved/in/g
	rm -r d$1/gone
	rm d$1/file9; mkdir d$1/file9; echo not a file >d$1/file9/now
	rm d$1/linked
	ln d$1/file10 d$1/stays/ten
	rm d$1/file11; echo another >d$1/file11
	chmod 4751 d$1/file12; chown 12:34 d$1/file13
	setfattr -n user.note -v "of $1" d$1/file14 d$1/stays
	setfattr -x user.old d$1/file2
	touch -d '2001-02-03 04:05:06' d$1/file15
	chmod 1711 d$1/new
	sync -f .
	cd /
}

also() { # also N: what the brick misses after that, in the same directories
	cd $M
	echo late >d$1/late; echo late >d$1/new/late; mkdir d$1/stays/late
	rm d$1/file16; mv d$1/file17 d$1/new/moved17; rm d$1/new/f5
	echo more >>d$1/file4
	rmdir d$1/new/deeper/deepest
	sync -f .
	cd /
}
