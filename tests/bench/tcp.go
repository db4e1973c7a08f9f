package main

import "cmp"

// overTCP is gofs with an invited client in a network namespace of its own, behind a link without delay. The two
// systems "plain" and "tls" tell what encryption costs.
type overTCP struct {
	gofsSystem
	encrypted bool
}

const clientNamespace = "client"

func (o *overTCP) name() string {
	if o.encrypted {
		return "tls"
	}
	return "plain"
}

func (o *overTCP) mountFrom(namespace string) { o.namespace = cmp.Or(namespace, clientNamespace) }

func (o *overTCP) start(d *disks) error {
	if err := sh(`ip netns add %[1]s && ip link add server0 type veth peer name client0 netns %[1]s &&
ip addr add 10.99.2.1/24 dev server0 && ip link set server0 up && ip -n %[1]s addr add 10.99.2.2/24 dev client0 &&
ip -n %[1]s link set client0 up && ip -n %[1]s route add default via 10.99.2.1`, clientNamespace); err != nil {
		return err
	}
	o.mountFrom("")
	if err := o.gofsSystem.start(d); err != nil {
		return err
	}
	if err := sh("%s volume set v client.ssl %t", o.cli(), o.encrypted); err != nil {
		return err
	}
	return o.remount()
}

func (o *overTCP) stop() {
	o.gofsSystem.stop()
	sh("ip link del server0; ip netns del " + clientNamespace)
}
