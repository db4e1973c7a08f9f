// S3: the buckets, their keys, and the nodes' servers.

import {ask, onSubmit, open, tell} from "./dialogs.js";
import {$, h} from "./dom.js";
import {card, link, none, pill, table, tool, visible, when} from "./parts.js";

const bucketsOf = state => state.health.buckets ?? [];

function buckets(state) {
	const list = bucketsOf(state);
	return card("Buckets", tool(state, "createBucket", "", "Create bucket"),
		list.length === 0 ? none("None. A bucket is a directory of a volume, served over S3.") : table(state, list, {
			Bucket: b => b.name,
			Directory: b => [link("volumes", b.volume), ":" + visible(b.path)],
			Access: b => pill(b.public ? ["notice", "public"] : ["idle", "private"]),
			"": b => h("div.tools",
				b.public ? tool(state, "hideBucket", b.name, "Make private")
					: tool(state, "publishBucket", b.name, "Make public"),
				tool(state, "deleteBucket", b.name, "Delete")),
		}));
}

function keys(state) {
	const list = state.details.s3Keys;
	return card("Access keys", bucketsOf(state).length > 0 && tool(state, "createKey", "", "Create key"),
		!list?.length ? none(list ? "None." : "Loading…") : table(state, list, {
			Key: k => [k.name, h("div.dim", h("code", k.id))],
			Buckets: k => (k.buckets.join(", ") || "–") + (k.readOnly ? " (read-only)" : ""),
			User: k => `${k.uid}:${k.gid}`,
			Created: k => when(k.created),
			"": k => h("div.tools", tool(state, "changeKey", k.name, "Change"), tool(state, "revokeKey", k.name, "Revoke")),
		}));
}

function servers(state) {
	return card("Servers", false, table(state, state.health.nodes, {
		Node: n => n.hostname,
		State: ({s3}) => !s3 ? pill(["warning", "unknown"])
			: s3.online ? pill(["good", "online"]) : [pill(["critical", "offline"]), h("div.dim", s3.problem)],
		Endpoint: ({s3}) => [s3?.endpoint, s3?.plainEndpoint].filter(Boolean).map(url => h("div", h("code", url))),
		Requests: ({s3}) => s3?.requests.toLocaleString("en") ?? "–",
		"Server errors": ({s3}) => s3?.serverErrors.toLocaleString("en") ?? "–",
	}));
}

export const s3Page = state => [buckets(state), keys(state), bucketsOf(state).length > 0 && servers(state)];

export function s3Actions({state, api, look, request}) {
	const bucket = name => "/v1/s3/buckets/" + encodeURIComponent(name);
	const key = name => "/v1/s3/keys/" + encodeURIComponent(name);
	const rightsIn = fields => ({buckets: fields.buckets.value.split(/[\s,]+/).filter(Boolean),
		readOnly: fields.readOnly.checked, user: fields.user.value.trim() || "0:0"});

	onSubmit($("#bucket form"), fields => request("POST", "/v1/s3/buckets", {name: fields.bucket.value.trim(),
		volume: fields.volume.value, path: fields.path.value, public: fields.public.checked}));
	onSubmit($("#s3-key form"), async fields => {
		const {id, secret, endpoint, ownCertificate, warnings = []} =
			await api("POST", "/v1/s3/keys", {name: fields.key.value.trim(), ...rightsIn(fields)});
		await look(true);
		tell(["The secret will not be shown again.", ...warnings].join("\n"),
			{"Access key ID": id, "Secret access key": secret, Endpoint: endpoint,
				...!ownCertificate && {"On a server, get the certificate to trust": "gofs s3 authority > gofs-ca.pem"}});
	});
	onSubmit($("#s3-rights form"), fields => request("PATCH", key(fields.key.value), rightsIn(fields)));

	return {
		createBucket() {
			open($("#bucket")).volume.replaceChildren(...state.health.volumes.map(v => new Option(v.name)));
		},
		publishBucket: name => ask(`Make ${name} public?`,
			"Anybody who can reach a node will be able to download its objects without a key.",
			() => request("PATCH", bucket(name), {what: "public"})),
		hideBucket: name => request("PATCH", bucket(name), {what: "private"}),
		deleteBucket: name => ask(`Delete ${name}?`, "It will no longer be served, and all keys lose it. Its files stay.",
			() => request("DELETE", bucket(name))),
		createKey() {
			open($("#s3-key")).buckets.placeholder = bucketsOf(state)[0].name;
		},
		changeKey(name) {
			const fields = open($("#s3-rights")), k = state.details.s3Keys.find(k => k.name === name);
			fields.key.value = name;
			fields.buckets.value = k.buckets.join(", ");
			fields.readOnly.checked = Boolean(k.readOnly);
			fields.user.value = `${k.uid}:${k.gid}`;
		},
		revokeKey: name => ask(`Revoke ${name}?`, "The applications that use it will be refused at once.",
			() => request("DELETE", key(name))),
	};
}
