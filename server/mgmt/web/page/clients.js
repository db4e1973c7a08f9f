// The machines outside the pool that may mount its volumes.

import {ask, onSubmit, open, tell} from "./dialogs.js";
import {$, h} from "./dom.js";
import {card, none, table, tool, when} from "./parts.js";

const grantText = g => (g.volume ?? "all volumes") + (g.dir ? ":" + g.dir : "") + (g.readOnly ? " (read-only)" : "");

// invitedClients lists those that may use a volume, or all if its name is empty.
export function invitedClients(state, volume) {
	const mayUse = c => c.until || c.grants?.some(g => (g.volume ?? volume) === volume);
	const list = state.details.clients?.filter(c => !volume || mayUse(c));
	return card("Invited machines", tool(state, "inviteClient", volume, "Invite client"),
		!list?.length ? none(list ? "None. A machine is listed once it has used its invitation." : "Loading…")
			: table(state, list, {
				Machine: c => [c.name, h("div.dim", h("code", c.key))],
				"May use": c => c.until ? "volumes with server.ssl, by its certificate until " + when(c.until)
					: c.grants?.map(grantText).join(", "),
				"": c => h("div.tools", tool(state, "revokeClient", c.name, "Revoke")),
			}, 20));
}

// shellWord quotes a word if it needs that, since the command is pasted into root's shell.
const shellWord = word => /^[\w.:\/-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

export function clientActions({state, api, request}) {
	onSubmit($("#invite form"), async fields => {
		const name = fields.client.value.trim(), volume = fields.volume.value, dir = volume && fields.dir.value;
		const {token, host = "SERVER"} =
			await api("POST", "/v1/clients", {name, volume, dir, readOnly: fields.readOnly.checked});
		const source = `${host.includes(":") ? `[${host}]` : host}:/${volume || "VOLUME"}${dir}`;
		tell("The invitation is valid for one machine, for an hour. Later mounts need none.",
			{[`Run this as root on ${name}`]: `mount -t gofs -o invite=${token} ${shellWord(source)} /mnt`});
	});
	return {
		inviteClient(volume) {
			const fields = open($("#invite"));
			fields.volume.replaceChildren(new Option("All volumes", ""),
				...state.health.volumes.map(v => new Option(v.name)));
			fields.volume.value = volume;
			fields.volume.onchange = () => fields.part.disabled = !fields.volume.value;
			fields.volume.onchange();
		},
		revokeClient: name => ask(`Revoke ${name}?`,
			"Its mounts of all volumes will be disconnected at once, and lose the writes that they have not sent.",
			() => request("DELETE", "/v1/clients/" + encodeURIComponent(name))),
	};
}
