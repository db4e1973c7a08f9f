// Package driver answers Kubernetes' storage calls (CSI). docs/manual/kubernetes.md is the manual.
//
// Kubernetes repeats any call, also after a crash halfway through. So the driver remembers nothing. Names follow from
// requests (handle.go), volumes are in the pool's state, and mounts are in the kernel's table.
//
//   - controller.go, snapshots.go: claims become volumes through the pool's REST API; class.go reads their parameters.
//   - node.go: package mounter mounts a volume once on a machine, and each pod gets a bind mount of that.
//
// "go -C csi test ./..." runs csi-sanity against the demo pool, without the capabilities that the driver does not
// advertise: attach, node expansion, group snapshots, snapshot topology and volume health. tests/rigs installs the
// chart on a real cluster.
package driver

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"path"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kubelet "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
)

// zoneKey is the label of Kubernetes' nodes whose values are the zones of the pool's nodes.
const zoneKey = "topology.kubernetes.io/zone"

// Config of a driver.
type Config struct {
	Name, Version string
	Mounter       string // the path of the mounter's socket
	Topology      bool   // bricks are created in the zones that Kubernetes names
	Log           *slog.Logger

	Pool       *rest.Client // for the controller service; nil: the node service is served instead
	Node, Zone string       // for the node service: this machine
}

// Serve answers on l until ctx ends, l fails, or the kubelet refuses the driver. It returns nil in the first case.
func Serve(ctx context.Context, l net.Listener, cfg *Config) error {
	serving, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s := grpc.NewServer(grpc.UnaryInterceptor(cfg.intercept), grpc.WaitForHandlers(true))
	csi.RegisterIdentityServer(s, &identity{Config: cfg})
	if cfg.Pool != nil {
		csi.RegisterControllerServer(s, &controller{Config: cfg})
	} else {
		csi.RegisterNodeServer(s, &node{Config: cfg})
		kubelet.RegisterRegistrationServer(s, &registration{Config: cfg, stop: stop})
	}
	defer context.AfterFunc(serving, s.Stop)()
	if err := s.Serve(l); ctx.Err() == nil {
		return cmp.Or(context.Cause(serving), err)
	}
	return nil
}

// intercept gives errors their codes, and logs them. Requests are not logged: they may hold secrets.
func (c *Config) intercept(ctx context.Context, q any, info *grpc.UnaryServerInfo, do grpc.UnaryHandler) (any, error) {
	r, err := do(ctx, q)
	if err == nil {
		return r, nil
	}
	if _, coded := status.FromError(err); !coded {
		err = status.Error(codeOf(err), err.Error())
	}
	c.Log.Warn("CSI call failed", "call", path.Base(info.FullMethod), "error", err)
	return nil, err
}

// codeOf translates the pool's codes. Kubernetes takes Internal to mean that nothing was made, and would leave a volume
// behind. So an error whose outcome is not known is Unavailable.
func codeOf(err error) codes.Code {
	switch mgmt.ErrorCode(err) {
	case mgmt.CodeBadRequest:
		return codes.InvalidArgument
	case mgmt.CodeNoVolume:
		return codes.NotFound
	case mgmt.CodeExists:
		return codes.AlreadyExists
	case mgmt.CodeNoSpace:
		return codes.ResourceExhausted
	case mgmt.CodeInUse:
		return codes.FailedPrecondition
	case mgmt.CodeNotAllowed:
		return codes.PermissionDenied
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return codes.DeadlineExceeded
	}
	return codes.Unavailable
}

func invalid(format string, a ...any) error {
	return status.Errorf(codes.InvalidArgument, format, a...)
}

// askMounter calls the mounter of this machine.
func askMounter[Q, R any](ctx context.Context, c *Config, m mgmt.Method[Q, R], q *Q) (r R, err error) {
	conn, err := mgmt.Dial(ctx, c.Mounter)
	if err != nil {
		return r, status.Errorf(codes.Unavailable, "the mounter pod on this node is not responding: %v", err)
	}
	defer conn.Close()
	return m.Call(ctx, conn, q)
}

// checkCapabilities refuses what a filesystem cannot be.
func checkCapabilities(list ...*csi.VolumeCapability) error {
	if len(list) == 0 {
		return invalid("the volume's capabilities are missing")
	}
	for _, c := range list {
		if c.GetBlock() != nil {
			return invalid("gofs does not support block volumes; use volumeMode Filesystem")
		}
		if c.GetMount() == nil || c.GetAccessMode().GetMode() == csi.VolumeCapability_AccessMode_UNKNOWN {
			return invalid("the volume's access type or mode is missing")
		}
	}
	return nil
}

type identity struct {
	csi.UnimplementedIdentityServer
	*Config
}

func (i *identity) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: i.Name, VendorVersion: i.Version}, nil
}

// Probe does not ask the pool: a restart of the driver would not bring that back.
func (i *identity) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (i *identity) GetPluginCapabilities(
	context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {

	service := func(t csi.PluginCapability_Service_Type) *csi.PluginCapability {
		return &csi.PluginCapability{Type: &csi.PluginCapability_Service_{
			Service: &csi.PluginCapability_Service{Type: t}}}
	}
	list := []*csi.PluginCapability{service(csi.PluginCapability_Service_CONTROLLER_SERVICE),
		{Type: &csi.PluginCapability_VolumeExpansion_{VolumeExpansion: &csi.PluginCapability_VolumeExpansion{
			Type: csi.PluginCapability_VolumeExpansion_ONLINE}}}}
	if i.Topology {
		list = append(list, service(csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS))
	}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: list}, nil
}
