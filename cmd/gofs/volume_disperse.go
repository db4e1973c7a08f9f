package main

import (
	"cmp"
	"fmt"
	"math/bits"
	"strconv"

	"github.com/gofs/gofs/internal/grammar"
)

// dispersal holds the words of volume create that describe a dispersed set. A count that was not given is 0.
type dispersal struct {
	wanted                   bool
	bricks, data, redundancy int
}

func newDispersal(args grammar.Args) (d dispersal, err error) {
	for i, a := range args {
		if i == 0 || a.Name != "<COUNT>" { // disperse may come without one
			continue
		}
		n, _ := strconv.Atoi(a.Value)
		name, least := args[i-1].Name, 1
		switch name {
		case "disperse":
			d.bricks, name, least = n, "disperse count", 3
		case "disperse-data":
			d.data, least = n, 2
		case "redundancy":
			d.redundancy = n
		default:
			continue
		}
		if n < least {
			return d, usage{fmt.Sprintf("%s must be greater than %d", name, least-1)}
		}
	}
	d.wanted = args.Which("disperse", "disperse-data", "redundancy") != ""
	return d, nil
}

// complete works out the missing counts as GlusterFS does, for a volume of total bricks, or 0 if that is not known. If
// it has to choose the redundancy, it may return a question for the user. Errors are of type usage.
func (d *dispersal) complete(total, replica int) (question string, err error) {
	if d.data > 0 && d.redundancy > 0 {
		d.bricks = cmp.Or(d.bricks, d.data+d.redundancy)
	}
	switch d.bricks = cmp.Or(d.bricks, total); {
	case replica != 0:
		return "", usage{"replicated-dispersed volume is not supported"}
	case d.bricks < 3:
		return "", usage{"disperse count must be greater than 2"}
	case d.redundancy == 0 && d.data > 0:
		d.redundancy = d.bricks - d.data
	case d.redundancy == 0: // stripes whose size is a power of two suit most applications
		if d.redundancy = d.bricks - 1<<(bits.Len(uint(d.bricks))-1); d.redundancy == 0 {
			d.redundancy = 1
			question = "There isn't an optimal redundancy value for this configuration. Do you want to create the " +
				"volume with redundancy 1 ?"
		} else if d.redundancy > 1 {
			question = fmt.Sprintf("The optimal redundancy for this configuration is %d. Do you want to create the "+
				"volume with this value ?", d.redundancy)
		}
	}
	switch {
	case d.data > 0 && d.data+d.redundancy != d.bricks:
		err = usage{fmt.Sprintf("Disperse count(%d) should be equal to sum of disperse-data count(%d) and redundancy "+
			"count(%d)", d.bricks, d.data, d.redundancy)}
	case d.redundancy < 1 || d.redundancy >= (d.bricks+1)/2:
		err = usage{fmt.Sprintf("redundancy must be greater than or equal to 1 and less than %d for a "+
			"disperse %d volume",
			(d.bricks+1)/2, d.bricks)}
	case total%d.bricks != 0:
		err = usage{"number of bricks is not a multiple of disperse count"}
	}
	return question, err
}
