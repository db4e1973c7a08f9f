package main

import (
	"fmt"
	"html"
	"maps"
	"slices"
	"strings"
)

// Sizes in pixels. Each of the two columns has labels, bars, and space for the figures after the longest bar.
const (
	margin      = 20
	labelWidth  = 100
	barsWidth   = 190
	columnWidth = labelWidth + barsWidth + 150
	titleHeight = 24
	barHeight   = 13
	headHeight  = 66
	noteHeight  = 16
)

// The chart paints its own background, because an image cannot know whether the page around it is light or dark.
const (
	paperColor  = "#ffffff"
	inkColor    = "#1f2328"
	slowerColor = "#d9480f"
)

// differences are what a reader must know beside the figures, because the systems do not do quite the same.
func differences() []string {
	return []string{
		"All systems have the same link, number of copies and kind of disk. Unless noted, the disks are in RAM and " +
			"the options are the defaults. Only gofs encrypts (TLS).",
		"Hard disks and SSDs are emulated, and measured in one round. With them the link has 10 Gbit/s, and adds " +
			"0.1 ms unless noted.",
		"gofs is in write-back mode, its default under systemd; \"close waits\" is its other mode. " +
			"Only gofs's times include a final syncfs.",
		"CephFS is mounted with ceph-fuse, which is slower than the kernel's client. " +
			"Its times leave out what it still buffers at the end.",
		"MooseFS keeps its metadata in one master's memory, without a replica. " +
			"It is set to flush the servers' disks, but its fsync does not wait for that.",
	}
}

// chart returns an SVG image with a group of bars for each row of the comparison.
func (r report) chart() string {
	all := r.findings()
	left, right := splitEvenly(all)
	notes := append(slices.Clone(r.Differences), r.caption(), r.peerVersions())
	bottom := headHeight + max(heightOf(left), heightOf(right)) + margin
	width, height := 2*(margin+columnWidth), bottom+noteHeight*len(notes)+margin
	const title = "gofs, GlusterFS, CephFS and MooseFS"

	var c canvas
	fmt.Fprintf(&c, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`role="img" font-family="Helvetica, Arial, sans-serif" font-size="11" fill="%s">`+"\n<title>%s</title>\n",
		width, height, inkColor, title)
	c.rect(0, 0, float64(width), float64(height), paperColor)
	c.text(margin, 34, ` font-size="18" font-weight="bold"`, title)
	c.text(margin, 54, ` font-size="12"`, fmt.Sprintf("One client, %s away at %d Mbit/s, and two copies, unless noted. "+
		"Longer is faster. Each ratio is of gofs to the best peer.", formatMillis(roundTrip), usualMbit))
	c.column(margin, left)
	c.column(margin+columnWidth, right)
	for i, note := range notes {
		c.text(margin, bottom+noteHeight*(i+1), "", note)
	}
	return c.String() + "</svg>\n"
}

func heightOf(column []finding) (height int) {
	for _, f := range column {
		height += titleHeight + barHeight*len(f.Median)
	}
	return height
}

// splitEvenly divides the rows into two columns, where the situation changes.
func splitEvenly(all []finding) (left, right []finding) {
	taller := func(i int) int { return max(heightOf(all[:i]), heightOf(all[i:])) }
	best := len(all)
	for i := 1; i < len(all); i++ {
		if all[i].situation.name != all[i-1].situation.name && taller(i) < taller(best) {
			best = i
		}
	}
	return all[:best], all[best:]
}

// A canvas collects SVG elements.
type canvas struct{ strings.Builder }

func (c *canvas) column(left int, rows []finding) {
	for i, f := range rows {
		c.group(left, headHeight+heightOf(rows[:i]), f)
	}
}

// group draws a row: its name, how gofs compares with the best peer, and a bar for each system.
func (c *canvas) group(left, top int, f finding) {
	top += titleHeight
	c.text(left, top-4, ` font-size="12" font-weight="bold"`, f.Workload)
	best := f.bestPeer()
	if lead := f.lead(best.system); lead > 0 {
		color := inkColor
		if lead < 1 {
			color = slowerColor
		}
		c.text(left+columnWidth-margin, top-4, ` text-anchor="end" font-weight="bold" fill="`+color+`"`,
			formatRatio(lead)+"× "+best.label)
	}
	fastest := slices.Max(slices.Collect(maps.Values(f.Median)))
	for _, who := range contenders() {
		speed, measured := f.Median[who.system]
		if !measured {
			continue
		}
		figures := formatSpeed(speed) + " " + f.Unit
		if share := f.share(who.system); share > 0 {
			figures += fmt.Sprintf(", %s of %s", formatShare(share), f.baseName())
		}
		length := barsWidth * speed / fastest
		c.text(left, top+10, "", who.label)
		c.rect(float64(left+labelWidth), float64(top+1), length, barHeight-2, who.color)
		c.text(left+labelWidth+int(length)+4, top+10, ` font-size="10"`, figures)
		top += barHeight
	}
}

func (c *canvas) rect(x, y, width, height float64, color string) {
	fmt.Fprintf(c, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`+"\n", x, y, width, height, color)
}

func (c *canvas) text(x, y int, attributes, text string) {
	fmt.Fprintf(c, `<text x="%d" y="%d"%s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}
