// Geo-replication. Each site has its own page, so the user carries the token from one to the other.

import {ask, onSubmit, open, tell} from "./dialogs.js";
import {$, h} from "./dom.js";
import {card, duration, none, pill, table, tool, when} from "./parts.js";
import {after} from "./requests.js";

const sessionTones = {Active: "good", Secondary: "good", Faulty: "warning"};
const sessionOrders = {Created: ["Start"], Stopped: ["Start"], Paused: ["Resume", "Stop"]};

function sessionTools(state, v, s) {
	const id = `${v.name} ${s.peer}`, orders = s.primary ? sessionOrders[s.status] ?? ["Pause", "Stop"] : [];
	return h("div.tools", orders.map(order => tool(state, "session", `${id} ${order.toLowerCase()}`, order)),
		!s.primary && s.round && tool(state, "promote", v.name, "Promote"),
		(!s.primary || ["Created", "Stopped", "Faulty"].includes(s.status)) && tool(state, "deleteSession", id, "Delete"));
}

export function sessions(state, v) {
	const list = v.sessions ?? [], started = v.status === "Started";
	return card("Geo-replication",
		started && [list.every(s => s.primary) && tool(state, "sendToSite", v.name, "Send to another site"),
			list.every(s => s.status === "Invited") &&
				tool(state, "receiveFromSite", v.name, "Receive from another site")],
		list.length === 0 ? none("A second site keeps a read-only copy that is seconds behind, and can take over. " +
			"Begin there, on the page of an empty, started volume, with “Receive from another site”.")
		: table(state, list, {
			"Other site": s => [s.peer ? (s.primary ? "to " : "from ") + s.peer : "not paired yet",
				s.problem && h("div.dim", s.problem)],
			State: s => pill([sessionTones[s.status] ?? "idle", s.status.toLowerCase()]),
			"Last complete round": s => !s.round ? "none yet"
				: [duration(s.lag ?? 0) + " ago ", s.late && pill(["warning", "late"]), h("div.dim", when(s.synced))],
			"": s => sessionTools(state, v, s),
		}));
}

const costOfPromotion = s => `It becomes writable, with the files that ${s.peer} had ` +
	`${duration(s.lag ?? 0)} ago (${when(s.synced)}). Anything written there since will be missing here.\n\n` +
	"Make sure that the applications at the other site stay off: gofs cannot stop them, and will not merge what two " +
	"sites have written.\n\nThe volume may be restarted, and then has to be mounted again.";

export function geoActions({state, api, look, change}) {
	const sessionsOf = volume => state.health.volumes.find(v => v.name === volume).sessions ?? [];
	const control = (volume, body) => change("POST", volume, "/geo-replication", body);
	onSubmit($("#secondary form"), async fields => {
		const {peer, token, note = ""} = await api("POST", `/v1/volumes/${fields.volume.value}/geo-replication`,
			{what: "invite", force: fields.force.checked});
		await look(true);
		tell(note + "Within an hour, open the primary volume at the other site, choose “Send to another site”, " +
			"and enter these.", {Secondary: peer, Token: token});
	});
	onSubmit($("#primary form"), async fields => {
		const peer = fields.peer.value.trim();
		await control(fields.volume.value, {what: "create", peer, token: fields.token.value.trim()});
		await control(fields.volume.value, {what: "start", peer}).catch(after("The sites are paired, but nothing is sent"));
	});
	return {
		receiveFromSite(volume) {
			open($("#secondary")).volume.value = volume;
		},
		sendToSite(volume) {
			open($("#primary")).volume.value = volume;
		},
		session(value) {
			const [volume, peer, what] = value.split(" ");
			const paused = sessionsOf(volume).some(s => s.peer === peer && s.status === "Paused");
			return control(volume, {peer, what: what === "start" && paused ? "resume" : what});
		},
		promote(volume) {
			const [session] = sessionsOf(volume);
			ask(`Promote ${volume}?`, costOfPromotion(session), () => control(volume, {what: "promote"}), {name: volume});
		},
		deleteSession(value) {
			const [volume, peer] = value.split(" "), secondary = sessionsOf(volume).some(s => !s.primary);
			ask("Delete this session?", "This site forgets the other one. The files stay" +
				(secondary ? ", become writable, and get no more changes from there." : "."),
			force => control(volume, {peer, what: "delete", force}),
			{force: secondary && "even if it has only part of a round, a state that the primary never had"});
		},
	};
}
