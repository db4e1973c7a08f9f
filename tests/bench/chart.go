package main

import (
	"cmp"
	"fmt"
	"html"
	"math"
	"strings"
)

// Sizes in pixels. Each of the two columns has labels, bars, and space for the value after the longest bar.
const (
	margin      = 20
	labelWidth  = 150
	barsWidth   = 230
	columnWidth = labelWidth + barsWidth + 45
	lineHeight  = 19
	headHeight  = 100
	footHeight  = 62
)

// The chart paints its own background, because an image cannot know whether the page around it is light or dark.
const (
	paperColor  = "#ffffff"
	inkColor    = "#1f2328"
	gridColor   = "#d8dee4"
	fasterColor = "#0f766e"
	slowerColor = "#d9480f"
)

// A chartLine is a workload's bar or, if ratio is 0, the heading of a group.
type chartLine struct {
	label string
	ratio float64
}

// An axis runs from 2^low to 2^high. It is logarithmic, so that half the speed looks as large as twice the speed.
type axis struct{ low, high float64 }

func (a axis) x(ratio float64) float64 {
	return labelWidth + barsWidth*(math.Log2(ratio)-a.low)/(a.high-a.low)
}

// chart returns an SVG image with a bar for every rate: to the right of 1 where gofs wins, to the left where it loses.
func (r report) chart() string {
	lines, scale := r.chartLines()
	left, right := splitAtHeading(lines)
	width, height := 2*(margin+columnWidth), headHeight+lineHeight*max(len(left), len(right))+footHeight
	title := "Speed of gofs relative to GlusterFS " + r.Gluster

	var c canvas
	fmt.Fprintf(&c, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`role="img" font-family="Helvetica, Arial, sans-serif" font-size="12" fill="%s">`+"\n<title>%s</title>\n",
		width, height, inkColor, html.EscapeString(title))
	c.rect(0, 0, float64(width), float64(height), paperColor)
	c.text(margin, 34, ` font-size="18" font-weight="bold"`, title)
	c.text(margin, 56, "", "Right of 1× gofs is faster; left of it, slower. The scale is logarithmic.")
	c.column(margin, left, scale)
	c.column(margin+columnWidth, right, scale)
	c.text(margin, float64(height-34), "", r.caption())
	c.text(margin, float64(height-16), "", "One client, one replica set and bricks in RAM unless noted. "+
		"gofs acknowledges unsynced changes from the client's memory.")
	return c.String() + "</svg>\n"
}

// chartLines turns workloads named "group: label" into headings and bars, and finds an axis that fits them all.
func (r report) chartLines() (lines []chartLine, scale axis) {
	scale = axis{-1, 1}
	current := ""
	for _, row := range r.Rows {
		if !row.isRate() {
			continue
		}
		group, label, _ := strings.Cut(row.Workload, ": ")
		if group != current {
			lines, current = append(lines, chartLine{label: heading(group)}), group
		}
		lines = append(lines, chartLine{label, row.ratio()})
		power := math.Log2(row.ratio())
		scale = axis{min(scale.low, math.Floor(power)), max(scale.high, math.Ceil(power))}
	}
	return lines, scale
}

// heading spells out a group's name for readers who see only the chart.
func heading(group string) string {
	return cmp.Or(map[string]string{"small": "Small files", "tree": "Source tree", "everyday": "Everyday programs",
		"fio": "Large files (fio)", "0.5 ms away": "Client 0.5 ms away", "shared, 1 set": "8 mounts, 1 set",
		"shared, 3 sets": "8 mounts, 3 sets", "mounts": "Mounts in one directory", "width 1": "1 replica set",
		"width 4": "4 replica sets", "width 16": "16 replica sets", "brick offline": "One brick offline",
		"real disk": "Bricks on a real disk", "slow link": "Client at 100 Mbit/s"}[group], group)
}

// splitAtHeading divides the lines into two columns as evenly as it can without breaking up a group.
func splitAtHeading(lines []chartLine) (left, right []chartLine) {
	best := len(lines)
	for i, line := range lines {
		if line.ratio == 0 && max(i, len(lines)-i) < max(best, len(lines)-best) {
			best = i
		}
	}
	return lines[:best], lines[best:]
}

// A canvas collects SVG elements.
type canvas struct{ strings.Builder }

func (c *canvas) column(left float64, lines []chartLine, scale axis) {
	height := float64(lineHeight * len(lines))
	for power := scale.low; power <= scale.high; power++ {
		x := left + scale.x(math.Exp2(power))
		c.rect(x-0.5, headHeight, 1, height, gridColor)
		c.text(x, headHeight-6, ` text-anchor="middle" font-size="10"`, fmt.Sprintf("%g×", math.Exp2(power)))
	}
	tie := left + scale.x(1)
	for i, line := range lines {
		top := float64(headHeight + i*lineHeight)
		if line.ratio == 0 {
			c.text(left, top+14, ` font-weight="bold"`, line.label)
			continue
		}
		end, color := left+scale.x(line.ratio), fasterColor
		if line.ratio < 1 {
			color = slowerColor
		}
		c.text(left+8, top+14, "", line.label)
		c.rect(min(tie, end), top+3, math.Abs(end-tie), lineHeight-6, color)
		c.text(max(tie, end)+4, top+14, "", formatRatio(line.ratio))
	}
	c.rect(tie-0.5, headHeight, 1, height, inkColor)
}

func (c *canvas) rect(x, y, width, height float64, color string) {
	fmt.Fprintf(c, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`+"\n", x, y, width, height, color)
}

func (c *canvas) text(x, y float64, attributes, text string) {
	fmt.Fprintf(c, `<text x="%.1f" y="%.1f"%s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}
