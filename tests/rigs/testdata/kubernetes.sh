#!/bin/sh
# Turns the test machine "client" into a Kubernetes cluster of one node, with the images that the chart needs.
# There is no kube-proxy and no DNS: pods reach the API server because the node itself has its service address.
set -eu
mkdir -p /etc/kubernetes /etc/cni/net.d
cd /etc/kubernetes
start() {
	systemd-run --quiet --unit "${1##*/}" -p After=network-online.target -p Restart=on-failure -p RestartSec=2 \
		-p TimeoutStopSec=5 "$@"
}

ip address add 10.96.0.1/32 dev lo
openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=kubernetes \
	-addext subjectAltName=IP:10.96.0.1 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
config=/root/.kube/config
mkdir -p /root/.kube
cat >$config <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://10.96.0.1", certificate-authority: $PWD/cert.pem}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
END
start etcd --data-dir /var/lib/etcd
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --secure-port 443 --advertise-address 10.55.0.4 \
	--tls-cert-file "$PWD/cert.pem" --tls-private-key-file "$PWD/key.pem" --token-auth-file "$PWD/tokens.csv" \
	--service-account-key-file "$PWD/key.pem" --service-account-signing-key-file "$PWD/key.pem" \
	--service-account-issuer https://10.96.0.1 --service-cluster-ip-range 10.96.0.0/24 \
	--authorization-mode RBAC --allow-privileged

cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/busybox:test"
disable_cgroup = true
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
cni.bin_dir = "/usr/lib/cni"
END
cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
 "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
END
systemctl start containerd

# image NAME CONTEXT builds the Containerfile on standard input, and gives the image to the node.
image() {
	cat >Containerfile
	buildah --storage-driver vfs build --quiet --isolation chroot -f "$PWD/Containerfile" \
		-t "docker-archive:$PWD/image.tar:localhost/$1" "$2"
	ctr -n k8s.io images import image.tar
	rm image.tar
}
ctr -n k8s.io images import /shared/gofs-csi-*.docker.tar
mkdir busybox
cp /bin/busybox busybox
for program in sh sleep date cp mkdir; do ln -s busybox busybox/$program; done
# This is also the pause image. If that ignored SIGTERM, systemd would wait for it at the end of a shutdown.
image busybox:test busybox <<END
FROM scratch
COPY . /bin/
CMD ["/bin/sh", "-c", "trap exit TERM; sleep 1000000 & wait"]
END
for name in provisioner resizer snapshotter; do
	version=$(sed -n "s/^  $name: //p" /shared/kubernetes/chart/values.yaml)
	printf 'FROM scratch\nCOPY csi-%s /main\nENTRYPOINT ["/main"]\n' $name | image "csi-$name:$version" /opt/sidecars
done

until kubectl get --raw /readyz 2>/dev/null; do sleep 2; done
kubectl create -f /opt/sidecars/crd
start kube-controller-manager --kubeconfig $config --leader-elect=false --secure-port 0 --root-ca-file "$PWD/cert.pem"
start kube-scheduler --kubeconfig $config --leader-elect=false --secure-port 0
start /opt/sidecars/snapshot-controller --kubeconfig $config

# The kubelet insists on these settings of the kernel, which is the host's. Let it believe that it has them.
for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
	file=$(mktemp)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
failSwapOn: false
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
evictionHard: {memory.available: "0%"}
imageGCHighThresholdPercent: 100
END
start kubelet --kubeconfig $config --config "$PWD/kubelet.yaml" --node-ip 10.55.0.4
