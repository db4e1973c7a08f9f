package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/volfile/volgen"
)

func globalCommands() []command {
	return []command{
		{pattern: "audit list",
			help:  "show the audit log: joins, invitations, mounts, refusals and changes",
			group: groupAccess, run: (*cli).auditList,
			examples: []string{"audit list"}},
		{pattern: "completion <bash|zsh|fish>",
			help:  "print a shell completion script",
			group: groupShell, local: true, run: (*cli).completion,
			examples: []string{"completion bash"}},
		{pattern: "doctor",
			help:  "list the pool's problems, worst first, with the commands that fix them",
			group: groupMonitor, featured: true, run: (*cli).doctor, refuse: refuseDoctor,
			examples: []string{"doctor", "doctor --json"}},
		{pattern: "get-state [<daemon>] [[odir <DIRECTORY>] [file <filename>]] [detail|volumeoptions]",
			help:  "write the daemon's state to a file on its server",
			group: groupMonitor, run: (*cli).getState,
			examples: []string{"get-state glusterd odir /var/tmp file state.txt"}},
		{pattern: "global help",
			help:  "list global commands",
			group: groupShell, local: true, run: (*cli).globalHelp,
			examples: []string{"global help"}},
		{pattern: "help [<COMMAND>...]",
			help:  "display command options",
			about: "show the usage of a command, with examples",
			group: groupShell, local: true, run: (*cli).help,
			examples: []string{"help volume create"}},
		{pattern: "job history [<VOLNAME>]",
			help:  "list the jobs that have ended",
			group: groupMonitor, run: (*cli).jobHistory,
			examples: []string{"job history vol"}},
		{pattern: "job list [<VOLNAME>]",
			help:  "list the latest rebalances, heals and other jobs",
			group: groupMonitor, run: (*cli).jobList,
			examples: []string{"job list"}},
		{pattern: "job pause <VOLNAME> <JOB>",
			help:  "pause a job",
			group: groupMonitor, run: jobControl("pause"),
			examples: []string{"job pause vol rebalance"}},
		{pattern: "job resume <VOLNAME> <JOB>",
			help:  "resume a paused job",
			group: groupMonitor, run: jobControl("resume"),
			examples: []string{"job resume vol rebalance"}},
		{pattern: "job stop <VOLNAME> <JOB>",
			help:  "stop a job before it has finished",
			group: groupMonitor, run: jobControl("stop"),
			examples: []string{"job stop vol rebalance"}},
		{pattern: "man <DIRECTORY>",
			help:  "write the manual pages into a directory",
			group: groupShell, local: true, run: (*cli).man,
			examples: []string{"man ./man8"}},
		{pattern: "status",
			help:  "show the pool on one screen",
			group: groupMonitor, noXML: true, run: (*cli).poolStatus,
			refuse:   advising("For one volume, use 'gofs volume status VOLNAME'."),
			examples: []string{"status"}},
		{pattern: "top [volume <VOLNAME>] [by <volume|client|brick|file>] " +
			"[sort <load|operations|read|written|latency>] [interval <SECONDS>] [count <COUNT>]",
			help:  "show live rates and latency by volume, client, brick and file",
			group: groupMonitor, noXML: true, long: true, run: (*cli).top,
			examples: []string{"top", "top volume vol by client", "top by brick sort latency", "top count 5 --json"}},
	}
}

// help explains a command. Without arguments it prints the same short index as GlusterFS.
func (c *cli) help(_ context.Context, args grammar.Args) error {
	if len(args) > 0 {
		return c.helpFor(args.All("<COMMAND>")...)
	}
	for _, l := range [][2]string{
		{"peer help", "display help for peer commands"},
		{"volume help", "display help for volume commands"},
		{"snapshot help", "display help for snapshot commands"},
		{"global help", "list global commands"},
	} {
		fmt.Fprintf(c.stdout, " %-25s- %s\n", l[0], l[1])
	}
	fmt.Fprint(c.stdout, "\n\n")
	fmt.Fprintln(c.stderr, "'--help' lists every command, and 'help COMMAND' shows its usage with examples.")
	return nil
}

func (c *cli) helpFor(words ...string) error {
	if status := c.explain(words); status != 0 {
		return failure{status}
	}
	return nil
}

func (c *cli) volumeHelp(context.Context, grammar.Args) error {
	c.helpOf("gofs volume commands", slices.Concat(volumeCommands(), quotaCommands(), geoCommands(), brickCommands()))
	return nil
}

// globalHelp lists the commands that no other list has.
func (c *cli) globalHelp(context.Context, grammar.Args) error {
	var rest []command
	for _, cmd := range commands() {
		switch cmd.words[0] {
		case "help", "peer", "pool", "snapshot", "volume": // have lists of their own
		default:
			rest = append(rest, cmd)
		}
	}
	c.helpOf("gofs global commands", rest)
	return nil
}

// helpOf lists commands under a title.
func (c *cli) helpOf(title string, cmds []command) {
	var lines []string
	for _, cmd := range cmds {
		for _, f := range cmd.forms() {
			lines = append(lines, f.pattern+" - "+f.help)
		}
	}
	slices.Sort(lines)
	fmt.Fprintf(c.stdout, "\n%s\n%s\n\n%s\n\n\n", title, strings.Repeat("=", len(title)), strings.Join(lines, "\n"))
}

// forms are all forms of a command; the last is the main one.
func (cmd *command) forms() []form {
	return append(slices.Clone(cmd.more), form{cmd.pattern, cmd.help})
}

// setHelp describes the options that act.
func (c *cli) setHelp() {
	for _, h := range volgen.Helps() {
		fmt.Fprintf(c.stdout, "Option: %s\nDefault Value: %s\nDescription: %s\n\n", h.Key, h.Default, h.Text)
	}
}

// setHelpXML does so as XML, which GlusterFS puts into one line.
func (c *cli) setHelpXML() {
	fmt.Fprint(c.stdout, "<?xml version=\"1.0\" encoding=\"UTF-8\" standalone=\"yes\"?>\n<options>")
	for _, h := range volgen.Helps() {
		fmt.Fprintf(c.stdout, "<option><defaultValue>%s</defaultValue>"+
			"<description>%s</description><name>%s</name></option>",

			escape(h.Default), escape(h.Text), escape(h.Key))
	}
	fmt.Fprint(c.stdout, "</options>\n\n")
}
