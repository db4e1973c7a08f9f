package rigs

import (
	"fmt"
	"slices"
)

// shell is the guide.Shell of a site. Like a reader of the guide, it is in the directory with the packages, and answers
// yes when a command asks.
func (s *site) shell(name, script string) (string, error) {
	all := append([]*machine{s.client}, s.servers...)
	i := slices.IndexFunc(all, func(m *machine) bool { return m.name == name })
	if i < 0 {
		return "", fmt.Errorf("the site has no machine %q; begin the block with a line such as \"# On s1:\"", name)
	}
	return all[i].try("cd /shared; yes | {\n" + script + "}")
}
