package rigs

import (
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/guide"
)

// A dockerSite is a site whose machines each run a Docker daemon. The servers have gofs only as the image.
type dockerSite struct {
	*site
	page  *guide.Page
	start string // the page's commands that start a server's container
}

// TestDocker follows docs/guide/docker.md.
func TestDocker(t *testing.T) {
	s := &dockerSite{site: newSite(t)}
	onHost(t, "make images OUT="+s.shared)
	for _, m := range s.servers {
		m.sh(t, "dpkg --purge gofs; /shared/docker.sh")
	}
	s.client.sh(t, installPackage+"; /shared/docker.sh")
	s.page = guide.Open(t, "docker.md", func(machine, script string) (string, error) {
		if strings.Contains(script, "--name gofs") {
			s.start = script
		}
		return s.shell(machine, script)
	})
	s.page.Fill("linux-amd64", "linux-"+runtime.GOARCH)

	s.createPool(t)
	s.createVolume(t)
	s.storeEveryKindOfFile(t)
	s.killBrick(t)
	s.replaceContainer(t)
	s.rebootHosts(t)
	s.moveService(t)
}

// inContainer runs a script in a new container that has the page's Docker volume at /data.
func (s *dockerSite) inContainer(t *testing.T, script string) {
	t.Helper()
	s.client.sh(t, "docker run --rm -v app:/data -v /shared:/shared busybox sh -ec '"+script+"'")
}

// awaitHealthy waits until all three bricks are online, with nothing to heal.
func (s *dockerSite) awaitHealthy(t *testing.T) {
	t.Helper()
	s.servers[0].await(t, "[ $(docker exec gofs gofs volume heal vol info | grep -cx 'Number of entries: 0') = 3 ]")
}

func (s *dockerSite) createPool(t *testing.T) {
	const section = "Run the servers in containers"
	s.page.RunBlock(section)
	for _, m := range s.servers {
		m.await(t, "docker exec gofs gofs pool list")
	}
	s.page.Run(section)
	s.awaitHealthy(t)
}

func (s *dockerSite) createVolume(t *testing.T) {
	const section = "Give a container a volume"
	s.page.Fill("invite=INVITATION", regexp.MustCompile(`invite=\S+`).FindString(s.page.RunBlock(section)))
	s.page.Run(section)
	for _, m := range s.servers {
		m.await(t, "grep -x hello /brick/vol/app/greeting")
	}
	s.client.await(t, "docker run --rm -v app:/data busybox truncate -s 11G /data/large 2>&1 | grep -i quota")
}

// storeEveryKindOfFile needs the capabilities that the page gives to the servers.
func (s *dockerSite) storeEveryKindOfFile(t *testing.T) {
	s.inContainer(t, `cd /data; cp /shared/payload file; chown 7:7 file; chmod 2070 file; mknod device c 1 3; sync`)
	for _, m := range s.servers {
		m.await(t, `cd /brick/vol/app; cmp /shared/payload file; test -c device
[ "$(stat -c %u:%g:%a file)" = 7:7:2070 ]`)
	}
}

// killBrick checks that the container's first process collects a dead brick, and starts another.
func (s *dockerSite) killBrick(t *testing.T) {
	s3 := s.servers[2]
	pid := s3.sh(t, "pgrep -f '^/bin/gofs brick'")
	s3.sh(t, "kill -KILL "+pid)
	s3.await(t, "test ! -e /proc/"+pid)
	s.awaitHealthy(t)
}

// replaceContainer writes a file while s2 has no container, which the new one must receive.
func (s *dockerSite) replaceContainer(t *testing.T) {
	const section = "Replace a server's container"
	s2 := s.servers[1]
	s2.await(t, "docker exec gofs gofs peer maintenance s2 check")
	marker := s2.sh(t, "ls /brick/vol/.glusterfs/*-serves") // only a clean stop removes it
	s.page.RunBlock(section)
	s2.sh(t, "test ! -e "+marker+"; ! pgrep gofs")
	s.inContainer(t, "cp /shared/payload /data/meanwhile; sync /data/meanwhile")

	s2.sh(t, "cd /shared; "+s.start)
	s2.await(t, "cmp /shared/payload /brick/vol/app/meanwhile")
	s.page.Run(section)
	s.awaitHealthy(t)
}

// rebootHosts checks that a server's container and the client's mount come back by themselves, and that the Docker
// volume is refused without the mount.
func (s *dockerSite) rebootHosts(t *testing.T) {
	s.servers[2].reboot(t)
	s.awaitHealthy(t)
	s.client.reboot(t)
	s.inContainer(t, "cmp /shared/payload /data/meanwhile")
	s.client.sh(t, `umount /mnt
docker run --rm -v app:/data busybox true 2>&1 | grep 'no such file'; mount /mnt`)
}

// moveService drains the Swarm node on which the page's service has begun. It must go on with the same file on s1.
func (s *dockerSite) moveService(t *testing.T) {
	s1 := s.servers[0]
	s1.sh(t, installPackage+"; mount -t gofs s1:/vol /mnt")
	s.client.sh(t, "docker swarm init --advertise-addr eth0")
	s.page.Run("Give a Swarm service a volume")
	s1.await(t, "test -s /mnt/app/log")
	first := s1.sh(t, "head -n 1 /mnt/app/log")

	s1.sh(t, s.client.sh(t, "docker swarm join-token worker | grep -e --token"))
	s.client.sh(t, "docker node update --availability drain client")
	s.client.await(t, `[ -z "$(docker ps --quiet)" ]`)
	s1.await(t, "docker ps | grep app")
	s1.await(t, "[ $(wc -l </mnt/app/log) -gt $((2 + "+s1.sh(t, "wc -l </mnt/app/log")+")) ]")
	s1.sh(t, "head -n 1 /mnt/app/log | grep -Fx '"+first+"'")
	s.client.sh(t, "docker service rm app")
}
