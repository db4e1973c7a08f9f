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
	if err := plug(clientNamespace, 2); err != nil {
		return err
	}
	o.mountFrom("")
	if err := o.gofsSystem.start(d); err != nil {
		return err
	}
	if err := o.configure("v"); err != nil {
		return err
	}
	return o.remount()
}

func (o *overTCP) stop() {
	o.gofsSystem.stop()
	unplug(clientNamespace)
}

func (o *overTCP) configure(volume string) error {
	return sh("%s volume set %s %s client.ssl %t", o.cli(), volume, o.options, o.encrypted)
}

// plug creates a network namespace whose interface client0 is linked to this one, in the network 10.99.subnet.0/24.
func plug(namespace string, subnet int) error {
	return sh(`ip netns add %[1]s && ip link add to-%[1]s type veth peer name client0 netns %[1]s &&
ip addr add 10.99.%[2]d.1/24 dev to-%[1]s && ip link set to-%[1]s up &&
ip -n %[1]s addr add 10.99.%[2]d.2/24 dev client0 && ip -n %[1]s link set client0 up && ip -n %[1]s link set lo up &&
ip -n %[1]s route add default via 10.99.%[2]d.1`, namespace, subnet)
}

func unplug(namespace string) { sh("ip link del to-%s; ip netns del %[1]s", namespace) }
