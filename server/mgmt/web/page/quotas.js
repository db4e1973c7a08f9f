// Quotas. A listed path is escaped and may be shortened, so its buttons name the directory by its GFID.

import {ask, onSubmit, open} from "./dialogs.js";
import {$, h} from "./dom.js";
import {GiB, bytes, card, inGiB, none, pill, room, table, tool, volumeAndKey, worstFirst} from "./parts.js";

// pathOf drops the escapes of a path, if only quotes and backslashes have any.
const pathOf = ({path}) => /^([^\\]|\\["\\])*$/.test(path) ? path.replace(/\\(.)/g, "$1") : path;

const stateOf = q => q.missing ? ["idle", "deleted"]
	: q.bytes.reached || q.inodes.reached ? ["warning", "full"]
	: [q.bytes, q.inodes].some(l => l.hard && l.used >= l.soft) ? ["notice", "over soft limit"]
	: ["good", "within limits"];

const number = n => n.toLocaleString("en");

// own is 0 for a limit that is the default of the directory's parent, which the directory cannot remove.
const own = limit => limit.default ? 0 : limit.hard;

const defaultText = d => `Each directory in ${pathOf(d)}${d.missing ? " (deleted)" : ""} has a default limit of ` +
	[d.bytes.hard && bytes(d.bytes.hard), d.inodes.hard && number(d.inodes.hard) + " inodes"]
		.filter(Boolean).join(" and ");

export function quotas(state, v) {
	if (v.status !== "Started") return card("Quotas", false, none("Start the volume to see its quotas."));
	if (!v.quotas) return card("Quotas", tool(state, "enableQuota", v.name, "Enable"), none("Quotas are disabled."));
	const {limits, defaults = [], warnings = []} = v.quotas;
	return card("Quotas", [tool(state, "limit", v.name, "Add limit"), tool(state, "disableQuota", v.name, "Disable")],
		warnings.map(text => none(text + ".")),
		defaults.map(d => none([defaultText(d), ". ", tool(state, "removeDefault", `${v.name} ${d.gfid}`, "Remove")])),
		limits.length === 0 ? none("No directory has a limit.") : table(state, worstFirst(limits, stateOf), {
			Directory: pathOf,
			State: q => pill(stateOf(q)),
			Used: q => q.bytes.hard ? room(q.bytes.used, q.bytes.hard) : bytes(q.bytes.used),
			Inodes: q => number(q.inodes.used) + (q.inodes.hard ? " of " + number(q.inodes.hard) : ""),
			"": q => h("div.tools", !q.missing && tool(state, "limit", `${v.name} ${q.gfid}`, "Change"),
				own(q.bytes) + own(q.inodes) > 0 && tool(state, "unlimit", `${v.name} ${q.gfid}`, "Remove")),
		}, 10));
}

export function quotaActions({state, change}) {
	const quotaOf = (name, gfid, list = "limits") =>
		state.health.volumes.find(v => v.name === name)?.quotas?.[list]?.find(q => q.gfid === gfid);

	// setLimits gives a directory these limits, of which 0 removes one if it is named by its GFID. Removals come last,
	// since the pool forgets a directory without limits. With each, they are the defaults for the directories in it.
	async function setLimits(name, dir, size, inodes, each) {
		const old = dir.gfid && quotaOf(name, dir.gfid);
		const send = (op, hard) => change("POST", name, "/quota", {op, hard, ...dir});
		if (size) await send(each ? "default-usage" : "limit-usage", size);
		if (inodes) await send(each ? "default-objects" : "limit-objects", inodes);
		if (!size && old && own(old.bytes)) await send("remove");
		if (!inodes && old && own(old.inodes)) await send("remove-objects");
	}

	onSubmit($("#limit form"), ({volume, gfid, path, size, inodes, each}) => {
		if (!gfid.value && !size.value && !inodes.value) throw new Error("Enter a size, a number of files, or both.");
		return setLimits(volume.value, gfid.value ? {gfid: gfid.value} : {path: path.value},
			Math.round(size.value * GiB), Number(inodes.value), each.checked);
	});
	return {
		enableQuota: name => change("POST", name, "/quota", {op: "enable"}),
		disableQuota: name => ask("Disable quotas?", "All limits will be deleted.",
			() => change("POST", name, "/quota", {op: "disable"})),
		limit(value) {
			const [name, gfid] = volumeAndKey(value), old = quotaOf(name, gfid), fields = open($("#limit"));
			fields.volume.value = name;
			fields.gfid.value = gfid;
			fields.path.readOnly = fields.forChildren.disabled = Boolean(old);
			fields.size.placeholder = fields.inodes.placeholder = old ? "No limit" : "Unchanged";
			if (!old) return;
			fields.path.value = pathOf(old);
			if (old.bytes.default) fields.size.placeholder = "The default";
			if (old.inodes.default) fields.inodes.placeholder = "The default";
			fields.size.value = inGiB(own(old.bytes)) || "";
			fields.inodes.value = own(old.inodes) || "";
			fields.size.focus();
		},
		unlimit(value) {
			const [name, gfid] = volumeAndKey(value);
			ask(`Remove the limits of ${pathOf(quotaOf(name, gfid))}?`, "Its files will stay.",
				() => setLimits(name, {gfid}, 0, 0));
		},
		removeDefault(value) {
			const [name, gfid] = volumeAndKey(value), old = quotaOf(name, gfid, "defaults");
			ask(`Remove the default of ${pathOf(old)}?`, "Directories in it keep only their own limits.", async () => {
				if (old.bytes.hard) await change("POST", name, "/quota", {op: "remove-default", gfid});
				if (old.inodes.hard) await change("POST", name, "/quota", {op: "remove-default-objects", gfid});
			});
		},
	};
}
