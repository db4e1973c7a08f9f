// Adding nodes, their maintenance, their devices, and floating addresses.

import {offlineWarning} from "./bricks.js";
import {ask, onSubmit, open, tell} from "./dialogs.js";
import {$, h} from "./dom.js";
import {GiB, button, card, count, none, pill, room, table, tool} from "./parts.js";

const deviceTones = {enabled: "good", draining: "notice"};

export function devices(state, node) {
	const list = state.health.devices.filter(d => d.node === node.uuid);
	const setState = (d, to, label) => tool(state, "deviceState", `${d.id} ${to}`, label);
	return card("Devices", tool(state, "addDevice", node.hostname, "Add device"),
		list.length === 0 ? none("No devices, so the pool places no bricks here by itself.") : table(state, list, {
			Device: d => d.path,
			State: d => d.problem ? [pill(["warning", "unusable"]), h("div.dim", d.state)]
				: pill([deviceTones[d.state] ?? "idle", d.state]),
			Zone: d => d.zone ?? "–",
			Bricks: d => d.bricks,
			Allocated: d => room(d.promised, d.size),
			"": d => h("div.tools",
				d.state === "enabled" ? setState(d, "disabled", "Disable")
					: d.state === "draining" ? setState(d, "disabled", "Stop draining")
					: setState(d, "enabled", "Enable"),
				d.bricks > 0 ? tool(state, "drainDevice", d.id, "Drain") : tool(state, "removeDevice", d.id, "Remove")),
		}));
}

const addressTones = {served: "good", moving: "notice", unserved: "critical"};

export function addresses(state) {
	const list = state.health.addresses ?? [], ip = a => a.address.split("/")[0];
	return card("Floating addresses", tool(state, "addAddress", "", "Add address"),
		list.length === 0 ? none("None, so NFS clients depend on the node that they have mounted.") : table(state, list, {
			Address: a => a.address,
			State: a => pill([addressTones[a.state], a.state]),
			Node: a => a.node ?? "–",
			"Kept away from": a => Object.entries(a.unfit ?? {}).map(([node, why]) => h("div.dim", `${node}: ${why}`)),
			"": a => h("div.tools", tool(state, "removeAddress", ip(a), "Remove")),
		}));
}

export const maintenanceTool = (state, node) => !state.login.readOnly && (node.maintenance
	? button(".tool", "endMaintenance", node.hostname, "End maintenance")
	: button(".tool", "beginMaintenance", node.hostname, "Begin maintenance"));

// verdict words the answer to whether a node can be stopped.
function verdict(host, obstacles) {
	const shown = 10, lines = obstacles.slice(0, shown).map(o => "• " + o.problem);
	if (obstacles.length === 0) return `${host} can be stopped now.`;
	if (obstacles.length > shown) lines.push(`And ${obstacles.length - shown} more.`);
	return [`Stopping ${host} now would interrupt service:`, ...lines].join("\n");
}

export function nodeActions({state, api, look, request}) {
	const maintenance = host => `/v1/peers/${encodeURIComponent(host)}/maintenance`;
	const device = id => state.health.devices.find(d => d.id === id);

	async function probe(host) {
		const {message, key} = await api("POST", "/v1/peers", {name: host});
		await look(true);
		tell(message || `${host} has joined the pool. To be sure that no impostor has answered, compare its ` +
			"fingerprint with what “gofs peer fingerprint” prints there.", key ? {Fingerprint: key} : {});
	}

	async function invite() {
		const {token} = await api("POST", "/v1/peers/invitations"), self = state.health.nodes.find(n => n.self);
		tell("The invitation is valid for one server, for an hour.",
			{"Run this as root on the new server": `gofs peer join ${self.hostname} ${token}`});
	}

	onSubmit($("#node form"), fields => fields.byProbe.disabled ? invite() : probe(fields.host.value.trim()));
	onSubmit($("#maintenance form"), fields =>
		request("POST", maintenance(fields.host.value), {what: "on", force: fields.force.checked}));
	onSubmit($("#device form"), fields => request("POST", "/v1/devices", {
		device: `${fields.host.value}:${fields.path.value}`, zone: fields.zone.value.trim(),
		size: Math.round(fields.size.value * GiB), force: fields.force.checked}));
	onSubmit($("#address form"), fields =>
		request("POST", "/v1/addresses", {address: fields.address.value.trim(), interface: fields.device.value.trim()}));

	return {
		addAddress() {
			open($("#address"));
		},
		removeAddress(ip) {
			ask(`Remove ${ip}?`, "NFS clients that use it will wait until it is added again, or they are unmounted.",
				() => request("DELETE", "/v1/addresses/" + encodeURIComponent(ip)));
		},
		addNode() {
			const fields = open($("#node"));
			fields.method.onchange = () => {
				fields.byProbe.disabled = fields.method.value !== "probe";
				fields.byInvitation.disabled = !fields.byProbe.disabled;
			};
			fields.method.onchange();
		},
		async beginMaintenance(host) {
			const obstacles = (await api("GET", maintenance(host))).obstacles ?? [];
			if ($("dialog[open]")) return; // the user has gone on to something else
			const fields = open($("#maintenance"));
			fields.host.value = host;
			fields.despite.disabled = obstacles.length === 0;
			$("#maintenance .verdict").replaceWith(
				h(obstacles.length ? "p.verdict.warning" : "p.verdict.good", verdict(host, obstacles)));
		},
		endMaintenance: host => request("POST", maintenance(host), {what: "off"}),
		addDevice(host) {
			open($("#device")).host.value = host;
		},
		deviceState(value) {
			const [id, to] = value.split(" ");
			return request("PATCH", "/v1/devices/" + id, {state: to});
		},
		drainDevice(id) {
			const d = device(id);
			ask(`Drain ${d.host}:${d.path}?`, `The pool will move its ${count(d.bricks, "brick")} to other devices, ` +
				"and place no new ones on it.\n\nA running brick is copied while it serves. An offline one is given " +
				"up, and healed from the others. " + offlineWarning, () => request("POST", `/v1/devices/${id}/drain`));
		},
		removeDevice(id) {
			const d = device(id), force = Boolean(d.problem);
			ask(`Remove ${d.host}:${d.path}?`, force
				? "The pool will forget it without cleaning it up. Do this only if the disk is lost for good."
				: "The pool will no longer use it.", () => request("DELETE", `/v1/devices/${id}?force=${force}`));
		},
	};
}
