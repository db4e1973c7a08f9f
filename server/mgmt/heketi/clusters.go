package heketi

import (
	"net/http"

	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// topology load expects to create the cluster. So the pool shows as one only from then on.

type clusterInfo struct {
	ID           string   `json:"id"`
	Nodes        []string `json:"nodes"`
	Volumes      []string `json:"volumes"`
	Block        bool     `json:"block"`
	File         bool     `json:"file"`
	BlockVolumes []string `json:"blockvolumes"`
}

func (s *Server) cluster(id string) *store.HeketiCluster {
	if c := s.Pool.State().HeketiCluster; c.ID == id && id != "" {
		return &c
	}
	return nil
}

// createCluster answers a second request with the same cluster: an error would end the load of a larger topology.
func (s *Server) createCluster(r *http.Request) (any, error) {
	if _, err := s.setFlags(r, &store.HeketiCluster{ID: idOf(fop.NewGFID().String())}); err != nil {
		return nil, err
	}
	return s.clusterInfo(r, &s.Pool.State().HeketiCluster)
}

func (s *Server) setFlags(r *http.Request, c *store.HeketiCluster) (any, error) {
	var q struct{ Block, File bool }
	if err := read(r, &q); err != nil {
		return nil, err
	}
	c.Block, c.File = q.Block, q.File
	_, err := s.Pool.Commit(r.Context(), &store.Command{SetHeketiCluster: c})
	return nil, err
}

func (s *Server) listClusters(*http.Request) (any, error) {
	ids := []string{}
	if id := s.Pool.State().HeketiCluster.ID; id != "" {
		ids = append(ids, id)
	}
	return map[string][]string{"clusters": ids}, nil
}

func (s *Server) clusterInfo(_ *http.Request, c *store.HeketiCluster) (any, error) {
	return &clusterInfo{c.ID, s.nodeIDs(), s.volumeIDs(), c.Block, c.File, []string{}}, nil
}

func (s *Server) deleteCluster(r *http.Request, c *store.HeketiCluster) (any, error) {
	if len(s.nodeIDs())+len(s.volumeIDs()) > 0 {
		return nil, refuse(http.StatusConflict, "Unable to delete cluster [%s] because it contains volumes and/or "+
			"nodes", c.ID)
	}
	_, err := s.Pool.Commit(r.Context(), &store.Command{SetHeketiCluster: &store.HeketiCluster{}})
	return nil, err
}
