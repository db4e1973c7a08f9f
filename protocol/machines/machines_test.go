package machines

import "testing"

func TestConnectionsShareAnAccount(t *testing.T) {
	var table Table
	connect := func(name string) *Account {
		a, _ := table.Connect(name, Limits{Connections: 2, Handles: 1})
		return a
	}
	first, second := connect("a"), connect("a")
	unnamed, otherUnnamed := connect(""), connect("")
	if first != second || connect("a") != nil || connect("b") == nil || unnamed == otherUnnamed {
		t.Fatal("connections are not counted by machine")
	}
	first.Handles.Take()
	first.Disconnect()
	second.Disconnect()
	connect("c")
	again := connect("a")
	if again.Handles.Take() {
		t.Error("reconnecting has made room for more handles")
	}
	again.Handles.Return()
	again.Disconnect()
	if connect("c"); table.accounts["a"] != nil {
		t.Error("an idle account is kept")
	}
}
