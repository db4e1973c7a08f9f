package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
)

func (c *cli) volumeSet(ctx context.Context, args grammar.Args) error {
	q := &mgmt.SetReq{Name: args.Get("<VOLNAME>")}
	switch {
	case args.Has("help"):
		c.setHelp()
		return nil
	case args.Has("help-xml"):
		c.setHelpXML()
		return nil
	case args.Has("group") && q.Name == "all":
		return fmt.Errorf("volume set: failed: %w", volgen.NotGlobal("group "+args.Get("group")))
	case args.Has("group"):
		if err := c.addGroup(q, args.Get("group")); err != nil {
			return err
		}
	}
	values := args.All("<VALUE>")
	for i, key := range args.All("<KEY>") {
		switch {
		case key == "":
			return usage{"the name of an option is empty; 'gofs volume set help' lists them"}
		case values[i] == "":
			return usage{"the value of " + key + " is empty; for its default, use 'gofs volume reset'"}
		case key == "group":
			return usage{"a group cannot be set together with other options; use a command for each"}
		}
		q.Options = append(q.Options, mgmt.Option{Key: key, Value: values[i]})
	}
	if slices.ContainsFunc(q.Options, isEnterpriseMode) && !c.ask("In enterprise mode, nobody can shorten a "+
		"retention, or delete the volume during one. Nothing undoes that. Do you want to continue?") {
		return errDeclined
	}
	return c.set(ctx, q)
}

func isEnterpriseMode(o mgmt.Option) bool {
	_, err := parse.Word(o.Value, volgen.WORMCompliance)
	return strings.HasSuffix(volgen.WORMMode, o.Key) && err == nil
}

// addGroup adds the options of a group to q, and tells which of them it leaves out.
func (c *cli) addGroup(q *mgmt.SetReq, name string) error {
	set, skipped := volgen.Group(name)
	if set == nil {
		return fmt.Errorf("There is no option group called %s. The groups are %s.", name,
			strings.Join(volgen.Groups(), ", "))
	}
	for _, o := range set {
		q.Options = append(q.Options, mgmt.Option{Key: o[0], Value: o[1]})
	}
	if len(skipped) > 0 && !c.xml && !c.json {
		fmt.Fprintf(c.stderr, "skipped, because they do not apply to gofs: %s\n", strings.Join(skipped, ", "))
	}
	return nil
}

func (c *cli) set(ctx context.Context, q *mgmt.SetReq) error {
	r, err := mgmt.VolumeSet.Call(ctx, c.conn, q)
	if err != nil && !refused(err) {
		return err
	}
	switch {
	case c.json:
		return c.printJSON(nil, err)
	case c.xml:
		return c.printOpXML("volSet", "Set volume successful", "Set volume unsuccessful", err)
	case err != nil:
		return fmt.Errorf("volume set: failed: %w", err)
	}
	fmt.Fprintln(c.stdout, "volume set: success")
	for _, n := range r.Notes {
		fmt.Fprintln(c.stderr, n) // scripts read the other stream
	}
	return nil
}

func (c *cli) volumeReset(ctx context.Context, args grammar.Args) error {
	q := &mgmt.ResetReq{Name: args.Get("<VOLNAME>"), Key: args.Get("<option>"), Force: args.Has("force")}
	err := mgmt.VolumeReset.Do(ctx, c.conn, q)
	if err != nil && !refused(err) {
		return err
	}
	switch {
	case c.json:
		return c.printJSON(nil, err)
	case c.xml:
		return c.printOpXML("volReset", "reset volume successful", "reset volume unsuccessful", err)
	case err != nil:
		return fmt.Errorf("volume reset: failed: %w", err)
	}
	fmt.Fprintln(c.stdout, "volume reset: success: reset volume successful")
	return nil
}

// printOpXML is the XML of set and reset.
func (c *cli) printOpXML(op, good, bad string, err error) error {
	x := newXML(err)
	x.leaf("cliOp", op)
	if err != nil {
		good = bad
	}
	x.leaf("output", good)
	return x.print(c.stdout)
}

func (c *cli) volumeGet(ctx context.Context, args grammar.Args) error {
	q := &mgmt.GetReq{Name: args.GetOr("<VOLNAME>", "all"), Key: args.GetOr("<key>", "all")}
	values, err := mgmt.VolumeGet.Call(ctx, c.conn, q)
	if done, err := c.report(values, err, func() error { return c.printGetXML(values) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("volume get option: failed: %w", err)
	}
	const row = "%-40s %-39s\n"
	fmt.Fprintf(c.stdout, row+row, "Option", "Value", "------", "-----")
	for _, v := range values {
		fmt.Fprintf(c.stdout, row, v.Key, shown(v))
	}
	return nil
}

func (c *cli) printGetXML(values []mgmt.OptionValue) error {
	x := newXML(nil)
	x.open("volGetopts")
	x.leaf("count", len(values))
	for _, v := range values {
		x.open("Opt")
		x.leaf("Option", v.Key)
		x.leaf("Value", shown(v))
		x.close("Opt")
	}
	x.close("volGetopts")
	return x.print(c.stdout)
}

// shown is an option's value with the mark of a default.
func shown(v mgmt.OptionValue) string {
	if v.Default {
		return v.Value + " (DEFAULT)"
	}
	return v.Value
}
