// The machines outside the pool that may mount its volumes.

import {ask, onSubmit, open, tell, warn} from "./dialogs.js";
import {$, h} from "./dom.js";
import {card, inBrackets, none, table, tool, when} from "./parts.js";

const grantText = g => (g.volume ?? "all volumes") + (g.dir ? ":" + g.dir : "") + (g.readOnly ? " (read-only)" : "");

// invitedClients lists those that may use a volume, or all if its name is empty.
export function invitedClients(state, volume) {
	const {clients, invitations} = state.details, covers = g => !volume || (g.volume ?? volume) === volume;
	const list = clients && [...invitations.filter(covers).map(n => ({...n, grants: [n]})),
		...clients.filter(c => c.until || c.grants?.some(covers))];
	return card("Invited machines", tool(state, "inviteClient", volume, "Invite client"),
		!list?.length ? none(list ? "None." : "Loading…") : table(state, list, {
			Machine: c => [c.name,
				h("div.dim", c.key ? h("code", c.key) : "invitation unused, valid until " + when(c.expires))],
			"May use": c => c.until ? "volumes with server.ssl, by its certificate until " + when(c.until)
				: c.grants?.map(grantText).join(", "),
			"": c => h("div.tools", tool(state, "revokeClient", c.name, "Revoke")),
		}, 20));
}

// shellWord quotes a word if it needs that, since the command is pasted into root's shell.
const shellWord = word => /^[\w.:\/-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

export function clientActions({state, api, look, request}) {
	onSubmit($("#invite form"), async fields => {
		const name = fields.client.value.trim(), volume = fields.volume.value, dir = volume && fields.dir.value;
		if ((await api("GET", "/v1/clients"))?.some(c => c.name === name)) {
			warn(fields, `A machine called ${name} has access already. If another machine uses this invitation, ` +
				"the first one is cut off." + (dir || fields.readOnly.checked ? " These limits apply to it at once." : ""));
		}
		const {token, host = "SERVER"} =
			await api("POST", "/v1/clients", {name, volume, dir, readOnly: fields.readOnly.checked});
		const source = `${inBrackets(host)}:/${volume || "VOLUME"}${dir}`;
		await look(true);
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
			"Its unused invitations end. Its mounts of all volumes will be disconnected at once, and lose the writes " +
				"that they have not sent.",
			() => request("DELETE", "/v1/clients/" + encodeURIComponent(name))),
	};
}
