// How the page looks: functions from the answer of /v1/health to elements. They judge nothing: server/mgmt/doctor has.

import {busiest, graphs} from "./activity.js";
import {brickTool, moves} from "./bricks.js";
import {invitedClients} from "./clients.js";
import {h} from "./dom.js";
import {findings} from "./findings.js";
import {sessions} from "./geo.js";
import {addresses, devices, maintenanceTool} from "./nodes.js";
import {brickName, bricksOf, button, bytes, card, command, copies, count, duration, figure, inBrackets, isOn, link,
	matching, none, pill, primary, room, search, sum, table, tool, when, worstFirst} from "./parts.js";
import {quotas} from "./quotas.js";
import {s3Page} from "./s3.js";
import {trash} from "./trash.js";

// States are [tone, word]; the tones are the severities, good and idle.

const brickTones = {online: "good", offline: "critical", unknown: "warning", reset: "warning", joining: "notice"};

function volumeState(v) {
	if (v.status !== "Started") return ["idle", v.status.toLowerCase()];
	if (v.sets.some(set => !set.quorum && !set.quorumUnknown)) return ["critical", "no quorum"];
	if (v.sets.some(set => set.quorumUnknown)) return ["critical", "quorum unknown"];
	if (v.split) return ["critical", "split-brain"];
	if (v.sets.some(set => set.bricks.some(b => b.rot?.lost))) return ["critical", "corrupt files"];
	if (v.sets.some(set => set.missing)) return ["warning", "degraded"];
	return v.pending ? ["notice", "healing"] : ["good", "healthy"];
}

function nodeState(health, node) {
	if (node.maintenance) return ["notice", node.answers ? "in maintenance" : "offline for maintenance"];
	if (node.silent) return ["warning", "silent"];
	if (!node.answers) return ["critical", "offline"];
	return urgent(health).some(f => f.node === node.hostname) ? ["warning", "needs attention"] : ["good", "connected"];
}

const urgent = health => health.findings.filter(f => f.severity !== "notice");

const jobTones = {runs: "notice", completed: "good", failed: "critical", stopped: "idle"};
const jobTitle = j => j.subject ? `${j.kind}:${j.subject}` : j.kind;

function jobs(state, list) {
	const done = {rebalance: " moved", drain: " moved", scrub: " verified"};
	const order = (j, what, text) => tool(state, "job", `${j.volume} ${j.id} ${what}`, text);
	const controls = j => !["heal", "clone"].includes(j.kind) && ["runs", "waits", "paused"].includes(j.state) &&
		h("div.tools", j.state === "paused" ? order(j, "resume", "Resume") : order(j, "pause", "Pause"),
			order(j, "stop", "Stop"));
	const progress = ({kind, total: {scanned = 0, total = 0, files = 0} = {}}) => h("div.room",
		kind === "heal" ? count(total - scanned, "entry", "entries") + " to heal"
			: count(files, "file") + (done[kind] ?? ""),
		total > 0 && h("progress", {value: scanned, max: total}));
	return h("div", list.length > 0 && card("Healing and jobs", false, table(state, list, {
		Job: j => [jobTitle(j), " of ", link("volumes", j.volume)],
		State: j => [pill([jobTones[j.state] ?? "warning", j.state]), j.waiting && h("div.dim", j.waiting)],
		Progress: progress,
		"Time left": j => j.total?.left ? "about " + duration(j.total.left) : "–",
		"": controls,
	}, 10)));
}

function volumes(state, list, tools, most) {
	const online = bricks => `${bricks.filter(b => b.state === "online").length} of ${bricks.length} online`;
	return card("Volumes", [tools, primary(state, "create", "", "New volume")],
		list.length === 0 ? none("No volumes.") : table(state, worstFirst(list, volumeState), {
			Volume: v => [link("volumes", v.name), v.claim && h("div.dim", "claim " + v.claim)],
			State: v => pill(volumeState(v)),
			Copies: copies,
			Bricks: v => online(bricksOf(v)),
			Mounts: v => v.mounts?.length ?? 0,
			Used: v => room(v.used, v.total),
		}, most));
}

function bricks(state, list, more) {
	return card("Bricks", false, list.length === 0 ? none("No bricks.") : table(state, list, {
		Brick: b => [link("nodes", b.host, b.node), ":" + b.path, b.arbiter && h("span.dim", " (arbiter)")],
		State: b => pill([brickTones[b.state] ?? "idle", b.state]),
		...more,
		"To heal": b => b.heal ? b.heal.total - (b.heal.split ?? 0) : "–",
		Disk: b => room(b.room?.total - b.room?.free, b.room?.total),
		"": b => h("div.tools", brickTool(state, b)),
	}));
}

function mounts(state, list, tools) {
	return card("Connected", tools, list.length === 0 ? none("No mounts.") : table(state, list, {
		"Machine and process": m => m.machine ? [m.machine, h("div.dim", m.process)] : m.process,
		Address: m => /^[\da-f]*[.:]/.test(m.address) ? m.address : "on a server",
		Volume: m => link("volumes", m.volume),
	}));
}

const mountsOf = v => (v.mounts ?? []).map(m => ({...m, volume: v.name}));
const role = node => node.leader ? "leader" : node.voter ? "voter" : "member";

// disks sums up the filesystems below bricks, each once.
function disks(bricks) {
	const rooms = [...new Map(bricks.filter(b => b.room).map(b => [b.node + b.room.filesystem, b.room])).values()];
	return [sum(rooms, r => r.total - r.free), sum(rooms, r => r.total)];
}

// space shows what can still be provisioned. That is far less than the disks' free space, which counts every copy and
// includes what is promised to existing volumes. A pool without devices provisions nothing.
function space({devices, provisionable: {replica3, arbiter, single}}, bricks) {
	if (devices.length > 0) {
		return figure("Largest new volume", bytes(replica3),
			`with 3 copies; ${bytes(arbiter)} with an arbiter, ${bytes(single)} with 1 copy`);
	}
	const [used, total] = disks(bricks);
	return figure("Free disk space", bytes(total - used), `of ${bytes(total)}, before replication`);
}

function bitrot(state, v) {
	const order = (what, text) => v.status === "Started" && tool(state, "bitrot", `${v.name} ${what}`, text);
	if (!v.bitrot?.enabled) {
		return card("Bit rot", order("enable", "Enable"), none("Checksums are off, so corrupt data would go unnoticed."));
	}
	const {paused, frequency, throttle} = v.bitrot, all = bricksOf(v).filter(b => b.rot);
	const files = all.flatMap(brick => (brick.rot.files ?? []).map(file => ({...file, brick})));
	return card("Bit rot",
		[paused ? order("resume", "Resume scrubs") : [order("ondemand", "Scrub now"), order("pause", "Pause scrubs")],
			tool(state, "schedule", v.name, "Schedule"), order("disable", "Disable")],
		none(`Every read is verified. Scrubs are ${paused ? "paused" : `${frequency} and ${throttle}`}; ` +
			`${v.scrubbed ? "the last completed on " + when(v.scrubbed) : "none has completed yet"}. ` +
			`${count(sum(all, b => b.rot.repairedBlocks), "block")} repaired since the bricks started.`),
		files.length > 0 && table(state, files, {
			"Corrupt file": f => f.path,
			State: f => pill(f.lost ? ["critical", "beyond repair"] : ["warning", "awaits repair"]),
			Brick: f => brickName(f.brick),
			Blocks: f => f.blocks,
		}, 10));
}

function whereSnapshotsAre(options) {
	const value = key => options.find(o => o.key === key).value;
	return isOn(value("features.uss"))
		? `On a mount, every directory has its active snapshots in the hidden ${value("features.snapshot-directory")}.`
		: "For users to find active snapshots on their mounts, set the option features.uss to on.";
}

function snapshots(state, v) {
	const list = state.details.snapshots, {schedules = []} = v.snapshots ?? {}, started = v.status === "Started";
	const size = s => state.details.sizes?.get(s.name);
	return card("Snapshots",
		[started && tool(state, "snapshot", v.name, "Take snapshot"), tool(state, "snapshotSchedule", v.name, "Add schedule")],
		!list?.length ? none(list ? "No snapshots." : "Loading…") : table(state, list.toReversed(), {
			Snapshot: s => [s.name, s.description && h("div.dim", s.description)],
			Taken: s => when(s.created),
			Size: s => h("div.room", size(s) === undefined ? "–" : bytes(size(s))),
			State: s => [s.active ? "active " : "inactive ", s.lacking && pill(["warning", "degraded"])],
			"": s => h("div.tools",
				s.active ? tool(state, "deactivateSnapshot", s.name, "Deactivate")
					: tool(state, "activateSnapshot", s.name, "Activate"),
				tool(state, "cloneSnapshot", s.name, "Clone"),
				!started && tool(state, "restoreSnapshot", `${v.name} ${s.name}`, "Restore"),
				tool(state, "deleteSnapshot", s.name, "Delete")),
		}, 10),
		list?.length > 0 && none(whereSnapshotsAre(state.details.options) + " The size is that of the data that has " +
			"changed between a snapshot and the next, on all bricks together. Deleting a snapshot frees at most that much."),
		schedules.length > 0 && table(state, schedules, {
			Schedule: s => s.name,
			When: s => h("code", s.when),
			Keep: s => s.keep,
			Next: s => s.error ? pill(["warning", "failing"]) : when(s.next),
			"": s => h("div.tools", tool(state, "deleteSchedule", `${v.name} ${s.name}`, "Delete")),
		}));
}

function options(state, v) {
	const all = state.details.chosen, hidden = state.opened.has("options") ? [] : all?.filter(o => o.noEffect) ?? [];
	const shown = all?.filter(o => !hidden.includes(o));
	return card("Options", tool(state, "option", v.name, "Set option"),
		!shown?.length ? none(all ? "All options have their defaults." : "Loading…") : table(state, shown, {
			Option: o => [o.key, o.noEffect && h("span.dim", " (no effect)")],
			Value: o => h("code", o.value),
			"": o => h("div.tools", tool(state, "option", `${v.name} ${o.key}`, "Change"),
				tool(state, "reset", `${v.name} ${o.key}`, "Reset")),
		}),
		hidden.length > 0 &&
			button(".more", "more", "options", `Show ${count(hidden.length, "option")} without effect`));
}

// Pages.

// eventsPage merges the pool's events with the audit log and the jobs that have ended.
function eventsPage(state) {
	const {audit, jobs: ended} = state.details;
	if (!audit || !ended) return card("Recent events", search(), none("Loading…"));
	const events = [
		...state.details.events.events.toReversed().map(e => ({time: e.time, what: e.message, by: "–",
			outcome: e.resolved ? ["good", "resolved"] : [e.severity, e.severity]})),
		...audit.entries.toReversed().map(e => ({time: e.time, what: `${e.event} ${e.about ?? ""}`,
			by: `${e.from} on ${e.node}`, outcome: e.refused ? ["warning", "refused"] : ["good", "done"], why: e.refused})),
		...ended.map(j => ({time: j.ended ?? j.began, what: `${jobTitle(j)} of ${j.volume}`, by: "–",
			outcome: [jobTones[j.state] ?? "warning", j.state],
			why: j.total?.error || j.total?.failed > 0 && count(j.total.failed, "file") + " with problems"})),
	].sort((a, b) => Date.parse(b.time) - Date.parse(a.time));
	return card("Recent events", search(),
		state.details.events.leaderless && none("This node has no majority, so nothing is recorded until it has one."),
		audit.missing && none(`Without the events of ${audit.missing.join(", ")}, which did not respond.`),
		table(state, matching(state, events, e => `${e.what} ${e.by} ${e.outcome[1]}`), {
			Event: e => [e.what, e.why && h("div.dim", e.why)],
			Outcome: e => pill(e.outcome),
			By: e => e.by,
			Time: e => when(e.time),
		}, 50));
}

function overview(state) {
	const {health} = state, started = health.volumes.filter(v => v.status === "Started");
	const all = started.flatMap(bricksOf);
	const share = (list, is) => `${list.filter(is).length} / ${list.length}`;
	const tile = node => {
		const [tone, word] = nodeState(health, node);
		return h("a.tile." + tone, {href: "#nodes/" + node.uuid, title: `${node.hostname}: ${word}`}, node.hostname);
	};
	return [
		h("div.figures",
			figure("Nodes connected", share(health.nodes, n => n.answers), health.quorum ? "with quorum" : "no quorum"),
			figure("Volumes healthy", share(started, v => volumeState(v)[0] === "good"),
				count(health.volumes.flatMap(mountsOf).length, "mount")),
			figure("Bricks online", share(all, b => b.state === "online"),
				count(sum(started, v => v.pending), "entry", "entries") + " to heal"),
			space(health, all)),
		findings(state, health.findings),
		moves(state, () => true),
		jobs(state, health.jobs.filter(j => j.state !== "completed" && j.state !== "stopped")),
		graphs(state, ""),
		card("Nodes", false, h("div.tiles", health.nodes.map(tile))),
		volumes(state, health.volumes, false, 10),
	];
}

// fullIn continues the share of a volume that is used, if that is rising.
function fullIn(v) {
	const days = Math.ceil(Math.max(v.total - v.used, 0) / v.growth);
	return v.growth > 0 && days < 2 * 365 ? `, full in about ${days} d` : "";
}

const volumeOverview = (state, v) => [
	h("div.figures",
		figure("Size", bytes(v.size ?? v.total), v.size ? "size limit" : "disk capacity"),
		figure("Used", bytes(v.used), `${Math.round(100 * v.used / (v.total || 1))} %` + fullIn(v)),
		figure("Sets", v.sets.length, "of " + copies(v)),
		figure("To heal", v.pending, `${v.split} in split-brain`)),
	findings(state, state.health.findings.filter(f => f.volume === v.name)),
	moves(state, m => m.volume === v.name),
	jobs(state, state.health.jobs.filter(j => j.volume === v.name)),
	bricks(state, bricksOf(v), {Set: b => b.set}),
];

const activity = (state, volume) => [graphs(state, volume), busiest(state, volume)];

function volumeClients(state, v) {
	const hosts = [...new Set(bricksOf(v).map(b => inBrackets(b.host)))].slice(0, 3);
	return [mounts(state, mountsOf(v), command(`mount -t gofs ${hosts}:/${v.name} /mnt`)),
		invitedClients(state, v.name)];
}

// The tabs of a volume's page, each as [the end of its URL, its label, its view].
const volumeTabs = [
	["", "Overview", volumeOverview],
	["activity", "Activity", (state, v) => activity(state, v.name)],
	["clients", "Clients", volumeClients],
	["snapshots", "Snapshots", snapshots],
	["geo-replication", "Second site", sessions],
	["quotas", "Quotas", quotas],
	["trash", "Trash and WORM", trash],
	["bitrot", "Bit rot", (state, v) => [bitrot(state, v),
		jobs(state, state.health.jobs.filter(j => j.volume === v.name && j.kind === "scrub"))]],
	["options", "Options", options],
];

const tab = (to, label, current) => h("a", {href: "#" + to, "aria-current": current}, label);

function volumePage(state, name, tabName) {
	const v = state.health.volumes.find(v => v.name === name);
	if (!v) return none("There is no such volume.");
	const [current, , view] = volumeTabs.find(([id]) => id === tabName) ?? volumeTabs[0];
	return [
		h("div.title", h("h1", v.name), pill(volumeState(v)), v.claim && h("span.dim", "claim " + v.claim),
			!state.login.readOnly && (v.status === "Started" ? button(".tool", "stop", name, "Stop")
				: [button(".tool", "start", name, "Start"), button(".tool", "delete", name, "Delete")]),
			primary(state, "grow", v.name, "Grow")),
		h("nav.tabs", {"aria-label": "Volume " + name},
			volumeTabs.map(([id, label]) => tab(`volumes/${name}/${id}`, label, id === current))),
		h("div", view(state, v)),
	];
}

function nodesPage(state) {
	const {health} = state, on = new Map(health.nodes.map(n => [n.uuid, []])), stateOf = n => nodeState(health, n);
	health.volumes.flatMap(bricksOf).forEach(b => on.get(b.node)?.push(b));
	const shown = worstFirst(matching(state, health.nodes, n => n.hostname), stateOf);
	return [card("Nodes", [search(), primary(state, "addNode", "", "Add node")], table(state, shown, {
		Node: n => link("nodes", n.hostname, n.uuid),
		State: n => pill(stateOf(n)),
		Role: role,
		Version: n => n.version,
		Bricks: n => on.get(n.uuid).length,
		Disks: n => room(...disks(on.get(n.uuid))),
	})), addresses(state)];
}

function nodePage(state, uuid) {
	const {health} = state, node = health.nodes.find(n => n.uuid === uuid);
	if (!node) return none("There is no such node.");
	return [
		h("div.title", h("h1", node.hostname), pill(nodeState(health, node)), h("span.dim", `${role(node)} · ${uuid}`),
			maintenanceTool(state, node)),
		findings(state, health.findings.filter(f => f.node === node.hostname)),
		moves(state, m => [m.brick, m.to].some(name => name?.startsWith(node.hostname + ":/"))),
		devices(state, node),
		bricks(state, health.volumes.flatMap(bricksOf).filter(b => b.node === uuid),
			{Volume: b => link("volumes", b.volume.name)}),
	];
}

function page(state, [kind, name, tabName]) {
	switch (kind) {
	case "volumes":
		return name ? volumePage(state, name, tabName) :
			volumes(state, matching(state, state.health.volumes, v => `${v.name} ${v.claim ?? ""}`), search());
	case "nodes":
		return name ? nodePage(state, name) : nodesPage(state);
	case "activity":
		return activity(state, "");
	case "events":
		return eventsPage(state);
	case "s3":
		return s3Page(state);
	case "clients":
		return [invitedClients(state, ""), mounts(state,
			matching(state, state.health.volumes.flatMap(mountsOf), m => Object.values(m).join(" ")), search())];
	}
	return overview(state);
}

function poolState({health, trouble}) {
	if (trouble || !health) return ["idle", "Unknown"];
	const list = urgent(health);
	if (list.length) return [list[0].severity, count(list.length, "problem")];
	return health.volumes.some(v => v.pending) ? ["notice", "Healing"] : ["good", "All is well"];
}

export const title = state => state.login ? `${poolState(state)[1]} · gofs` : "gofs";

export function header(state, [kind]) {
	const pages = {"": "Overview", volumes: "Volumes", nodes: "Nodes", clients: "Clients", s3: "S3",
		activity: "Activity", events: "Events"};
	return h("header",
		h("a.brand", {href: "#"}, h("img", {src: "icon.svg", alt: ""}), "gofs"),
		h("span", {role: "status"}, pill(poolState(state))),
		h("nav", Object.entries(pages).map(([to, label]) => tab(to, label, to === kind))),
		h("span.dim.user", state.login.name, state.login.readOnly && " (read-only)"),
		button(".small", "logout", "", "Log out"));
}

export function main(state, place) {
	const {health, trouble} = state;
	const since = health ? ` Last updated at ${new Date(health.time).toLocaleTimeString()}.` : "";
	return h("main", h("p.error", {role: "alert"}, trouble !== "" && trouble + since),
		h(trouble ? "div.old" : "div", health ? page(state, place) : none("Loading…")));
}
