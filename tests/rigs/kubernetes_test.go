package rigs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestKubernetes follows docs/manual/kubernetes.md on a cluster whose only node is the client. The node does not have
// the gofs package, and there is no DNS, so the servers' names are only in its /etc/hosts.
func TestKubernetes(t *testing.T) {
	s := newSite(t)
	onHost(t, fmt.Sprintf("make images chart OUT=%[1]s; cp -r dist/kubernetes %[1]s", s.shared))
	s.installChart(t)
	if !t.Run("claim", s.claim) {
		return
	}
	t.Run("replace the driver", s.replaceDriver)
	t.Run("expand, snapshot and delete", s.manageClaims)
	t.Run("directory claim", s.directoryClaim)
	t.Run("poweroff", s.poweroffNode)
}

const driverReady = `for set in daemonset/gofs-csi-node deployment/gofs-csi-controller; do
	kubectl -n kube-system rollout status $set
done
kubectl -n kube-system wait --for condition=Ready --timeout 3m pod --all`

func (s *site) installChart(t *testing.T) {
	for _, m := range s.servers {
		m.sh(t, "systemctl enable --now gofsd; ip route add 10.244.0.0/24 via 10.55.0.4") // the pods' network
	}
	s1 := s.servers[0]
	s1.sh(t, "gofs peer probe s2; gofs peer probe s3; for s in s1 s2 s3; do gofs device add $s:/brick size 100G; done")
	s.client.sh(t, "/shared/kubernetes.sh")
	s.client.sh(t, "kubectl -n kube-system create secret generic gofs-login --from-literal=token="+
		s1.sh(t, "gofs login create kubernetes"))
	s.client.sh(t, "helm install -n kube-system gofs-csi /shared/gofs-csi-*.tgz --set 'servers={s1,s2,s3}' "+
		"--set image=localhost/gofs-csi:"+s.version(t)+" --set sidecars.repository=localhost")
	s.client.sh(t, driverReady)
	s.client.await(t, `for app in node controller; do
	ip=$(kubectl -n kube-system get pod -l app=gofs-csi-$app -o 'jsonpath={.items[0].status.podIP}')
	busybox wget -O- http://$ip:9808/healthz
done`)
}

// awaitField waits until a field of a Kubernetes object has a value.
func (s *site) awaitField(t *testing.T, object, field, value string) {
	t.Helper()
	s.client.sh(t, fmt.Sprintf(
		"kubectl wait --timeout 3m --for 'jsonpath={%s}=%s' %s || { kubectl describe %[3]s; false; }",
		field, value, object))
}

// mountClaim mounts the volume of a claim on s1, at /mnt/CLAIM.
func (s *site) mountClaim(t *testing.T, claim string) {
	t.Helper()
	s.awaitField(t, "pvc/"+claim, ".status.phase", "Bound")
	volume := s.client.sh(t, "kubectl get -o 'jsonpath={.spec.volumeName}' pvc/"+claim)
	s.servers[0].sh(t, "mount --mkdir -t gofs s1:/"+volume+" /mnt/"+claim)
}

// checkWriting checks that the example's pod is adding lines to its log. It would have exited at the first error.
func (s *site) checkWriting(t *testing.T) {
	t.Helper()
	s1 := s.servers[0]
	s1.await(t, "test -s /mnt/data/log")
	s1.await(t, "[ $(wc -l </mnt/data/log) -gt $((2 + "+s1.sh(t, "wc -l </mnt/data/log")+")) ]")
	s.awaitField(t, "pod/writer", ".status.containerStatuses[0].restartCount", "0")
}

func (s *site) claim(t *testing.T) {
	s.client.sh(t,
		"sed 's|busybox|localhost/busybox:test|' /shared/kubernetes/examples/claim.yaml | kubectl apply -f -")
	s.mountClaim(t, "data")
	s.awaitField(t, "pod/writer", ".status.phase", "Running")
	s.checkWriting(t)
	s.client.checkNetworkMounts(t, 2) // the node's mount, and the pod's bind mount of it
}

// replaceDriver deletes all the driver's pods. The mount must go on, and must still be able to recover from a crash
// now that the container it came from is gone.
func (s *site) replaceDriver(t *testing.T) {
	pids := s.client.sh(t, "pgrep -d ' ' -x gofs")
	s.client.sh(t, "kubectl -n kube-system delete pod --all; kill -0 "+pids)
	s.checkWriting(t)
	s.client.sh(t, driverReady)
	s.client.sh(t, "kill -KILL $(pgrep --newest -x gofs)")
	s.checkWriting(t)
}

// manageClaims gives each of the controller's sidecars some work, which also tests the chart's access rules.
func (s *site) manageClaims(t *testing.T) {
	s.client.sh(t, `kubectl patch pvc/data -p '{"spec": {"resources": {"requests": {"storage": "11Gi"}}}}'`)
	s.awaitField(t, "pvc/data", ".status.capacity.storage", "11Gi")
	s.client.sh(t, "sed s/10Gi/11Gi/ /shared/kubernetes/examples/snapshot.yaml | kubectl apply -f -")
	s.mountClaim(t, "restored")
	s.servers[0].sh(t, "cmp -n 100 /mnt/data/log /mnt/restored/log; umount /mnt/restored")
	s.checkWriting(t)

	s.client.sh(t, "kubectl delete --now pod/writer pvc/restored volumesnapshot/monday")
	s.client.await(t, "! { pgrep -x gofs || grep kubelet /run/mount/utab; }")
	s.servers[0].await(t, "[ $(gofs volume list | wc -l) = 1 ]")
}

// directoryClaim has the controller ask the mounter for a directory, which takes a mount inside the mounter's pod.
func (s *site) directoryClaim(t *testing.T) {
	s.servers[0].sh(t, "gofs volume create shared size 1G")
	s.client.sh(t, `cd /shared/kubernetes/examples; kubectl apply -f directories.yaml
sed '/^---/,$d; s/name: data/name: directory/; s/: gofs$/: gofs-directories/' claim.yaml | kubectl apply -f -`)
	s.awaitField(t, "pvc/directory", ".status.phase", "Bound")
	s.servers[0].sh(t, "mount --mkdir -t gofs s1:/shared /mnt/shared; test -d /mnt/shared/pvc-*")
}

// poweroffNode shuts the node down without draining it, while a pod writes over a slow link.
func (s *site) poweroffNode(t *testing.T) {
	s.servers[0].sh(t, "for v in $(gofs volume list); do gofs volume set $v performance.write-back always; done")
	s.client.sh(t, slowLink+`; kubectl apply -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: copier}
spec:
  restartPolicy: Never
  containers:
    - name: copier
      image: localhost/busybox:test
      command: [/shared/writer.sh, /data/copies]
      volumeMounts: [{name: data, mountPath: /data}, {name: shared, mountPath: /shared}, {name: root, mountPath: /root}]
  volumes:
    - {name: data, persistentVolumeClaim: {claimName: data}}
    - {name: shared, hostPath: {path: /shared}}
    - {name: root, hostPath: {path: /root}}
END`)
	s.rebootWhileWriting(t, "/mnt/data/copies")
}

// poolFile has a raw disk, a directory, a server that is known by its address, and one that also runs the claim's pod.
const poolFile = `servers:
  client: {devices: [/brick]}
  s1: {devices: [/dev/sdb]}
  10.55.0.2: {devices: [/brick]}
volumes:
  shared: {size: 100M}`

// TestKubernetesPool gives a cluster of three nodes its storage with helm alone. No node has the gofs package.
func TestKubernetesPool(t *testing.T) {
	s := newFreshSite(t)
	onHost(t, fmt.Sprintf("make images chart BIN=%[1]s/bin/gofs OUT=%[1]s; cp -r dist/kubernetes %[1]s", s.shared))
	s.servers[0].addRawDisk(t, "sdb")
	s.servers[0].reboot(t)
	s.client.sh(t, "/shared/kubernetes.sh")
	for _, m := range s.servers[:2] {
		m.sh(t, fmt.Sprintf(`ip route add 10.96.0.1 via 10.55.0.4; ip route add 10.244.0.0/24 via 10.55.0.4
mkdir -p /root/.kube; echo '%s' >/root/.kube/config
. /shared/kubernetes-node.sh; prepare_node; start_kubelet --register-with-taints storage=only:NoSchedule`,
			s.client.sh(t, "cat /root/.kube/config")))
	}
	s.client.sh(t, "echo '"+poolFile+"' >/root/pool.yaml")
	helm := "helm upgrade --install -n kube-system gofs /shared/gofs-csi-*.tgz --set-file pool=/root/pool.yaml " +
		"--set image=localhost/gofs-csi:" + s.version(t) + ` --set sidecars.repository=localhost --set-json \
'server.nodes={"10.55.0.2": "s2"},node.tolerations=[],controller.replicas=1,snapshots=false' `
	s.client.sh(t, "head -n 3 /root/pool.yaml >/root/less.yaml; "+helm+"--set-file pool=/root/less.yaml")
	s.client.sh(t, helm+"; "+serversReady) // adds the third server
	s.startWriter(t)
	s.checkStored(t)

	t.Run("upgrade the file", func(t *testing.T) {
		daemon := s.servers[1].sh(t, findDaemon)
		s.client.sh(t, "sed -i s/100M/200M/ /root/pool.yaml; "+helm)
		s.client.sh(t, inServer+"pool export | grep 'size: 200MiB'")
		s.servers[1].sh(t, "kill -0 "+daemon)
		s.client.sh(t, "sed /s1:/d /root/pool.yaml >/root/less.yaml; "+helm+
			"--set-file pool=/root/less.yaml 2>&1 | grep 'the file lacks s1'")
		s.client.sh(t, "sed s/200M/50M/ /root/pool.yaml >/root/less.yaml; ! "+helm+
			"--set-file pool=/root/less.yaml >/root/out 2>&1; grep 'cannot shrink' /root/out")
	})
	t.Run("replace the servers", func(t *testing.T) {
		daemon := s.servers[1].sh(t, findDaemon)
		s.client.sh(t, helm+"--set server.resources.requests.cpu=20m; "+serversReady)
		s.servers[1].sh(t, "! kill -0 "+daemon)
		s.checkStored(t)
		times := strings.Fields(s.client.sh(t, `kubectl -n kube-system get pod -l app=gofs-server -o 'jsonpath=`+
			`{range .items[*]}{.metadata.creationTimestamp} `+
			`{.status.conditions[?(@.type=="Ready")].lastTransitionTime} {end}' --sort-by .metadata.creationTimestamp`))
		if len(times) != 6 || !slices.IsSorted(times) {
			t.Errorf("a pod was replaced before the last one was ready; they were created and ready at %q", times)
		}
	})
	t.Run("install again", func(t *testing.T) {
		s.client.sh(t, "kubectl delete --now pod/writer; helm uninstall -n kube-system gofs")
		for _, m := range s.servers[:2] {
			m.await(t, "! pgrep -f '^/run/gofs-server/gofs'")
		}
		log := s.servers[1].sh(t, "head -n 3 /brick/*pvc*/log")
		s.client.sh(t, helm+"; "+serversReady)
		s.startWriter(t)
		s.checkStored(t)
		if now := s.servers[1].sh(t, "head -n 3 /brick/*pvc*/log"); now != log {
			t.Errorf("the log began with %q, and now with %q", log, now)
		}
	})
}

const (
	findDaemon   = "pgrep -f '^/run/gofs-server/gofs daemon --invited-only'"
	inServer     = "kubectl -n kube-system exec daemonset/gofs-server -- gofs "
	serversReady = "kubectl -n kube-system rollout status daemonset/gofs-server"
)

// startWriter applies the example of a claim, in a size that fits.
func (s *site) startWriter(t *testing.T) {
	s.client.sh(t, `sed 's|busybox|localhost/busybox:test|; s/10Gi/1Gi/' /shared/kubernetes/examples/claim.yaml |
kubectl apply -f -`)
	s.awaitField(t, "pod/writer", ".status.phase", "Running")
}

// checkStored checks that the example's pod is adding lines to the brick on s2, and has never had an error.
func (s *site) checkStored(t *testing.T) {
	t.Helper()
	const lines = "cat /brick/*pvc*/log | wc -l"
	s.servers[1].await(t, "[ $("+lines+") -gt $((3 + "+s.servers[1].sh(t, lines)+")) ]")
	s.awaitField(t, "pod/writer", ".status.containerStatuses[0].restartCount", "0")
}
