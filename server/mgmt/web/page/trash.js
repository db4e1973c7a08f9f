// The trash and WORM. Listing the trash reads the volume and shows users' file names, so that is done only on request.

import {ask, onSubmit, open} from "./dialogs.js";
import {$, h} from "./dom.js";
import {bytes, card, count, duration, none, table, tool, visible, volumeAndKey, when} from "./parts.js";

const day = 86400e9, period = time => time < 2 * day ? duration(time) : count(Math.round(time / day), "day");

const limits = t => [t.maxAge ? `for ${period(t.maxAge)}` : "without a time limit",
	t.maxBytes && `up to ${bytes(t.maxBytes)}`].filter(Boolean).join(", ");

function found(state, v) {
	const {path, listing} = state.details.trash ?? {};
	return listing && card(`Deleted in ${path}`, false,
		listing.count === 0 ? none("The trash has nothing there.") : table(state, listing.entries, {
			Path: e => [visible(e.path), e.type !== "file" && h("span.dim", " " + e.type)],
			Deleted: e => when(e.deleted),
			By: ({deletedBy: by}) => by ? by.uid + (by.host ? "@" + visible(by.host) : "") : "–",
			Owner: e => String(e.uid),
			Size: e => e.type === "file" ? bytes(e.size) : "–",
			"": e => h("div.tools",
				tool(state, "restoreDeleted", `${v.name} ${JSON.stringify({path: e.path, until: e.deleted})}`, "Restore")),
		}),
		(listing.problems ?? []).map(problem => none("Not listed: " + visible(problem))),
		listing.count > listing.entries.length &&
			none(`These are the newest of ${listing.count}. Search in a subdirectory to see others.`));
}

// worm shows the policy. Its options cannot always be taken back, so they are set in the list of options.
const worm = ({volume, newFiles, compliance, commit, retention}) => card("WORM", false, none(
	(volume ? "All files are retained for ever." : !newFiles ? "New files are not protected. The others keep their terms."
		: `New files are sealed ${period(commit * 1e9)} after their last change, and retained for ${period(retention * 1e9)}.`) +
	(compliance ? " Nobody can shorten a retention, or delete the volume during one." : "")));

export function trash(state, v) {
	if (v.worm) return worm(v.worm);
	const t = v.trash, started = v.status === "Started";
	return [card("Trash", [started && t && tool(state, "findDeleted", v.name, "Find deleted files"),
		started && t && tool(state, "emptyTrash", v.name, "Empty"),
		tool(state, "keepDeleted", `${v.name} ${t?.keeps ? "off" : "on"}`, t?.keeps ? "Disable" : "Enable")],
	none((t?.keeps ? `Deleted files are kept ${limits(t)}.` : "Deleted files are not kept.") + (!t?.purged ? ""
		: ` At ${when(t.purged)} the trash had ${count(t.entries, "entry", "entries")}, with ${bytes(t.bytes)}.`))),
	found(state, v)];
}

export function trashActions({state, api, look, change}) {
	// find is given the details of the page that has asked, which the user may leave meanwhile.
	async function find(details, volume, path) {
		details.trash = {path, listing: await api("POST", `/v1/volumes/${volume}/trash/list`, {path})};
		await look(true);
	}
	// run returns when its job has ended.
	async function run(volume, body) {
		const {details} = state;
		let job = await api("POST", `/v1/volumes/${volume}/trash`, body);
		while (!job.ended) {
			await new Promise(wake => setTimeout(wake, 500));
			job = await api("GET", `/v1/volumes/${volume}/jobs/${job.id}`);
		}
		if (details.trash) await find(details, volume, details.trash.path);
		if (job.state !== "completed") throw new Error(job.total?.error || "The job was stopped.");
	}
	onSubmit($("#findDeleted form"), fields => find(state.details, fields.volume.value, fields.path.value));
	onSubmit($("#restoreDeleted form"), fields =>
		run(fields.volume.value, {what: "restore", ...JSON.parse(fields.entry.value), to: fields.to.value}));
	return {
		keepDeleted(value) {
			const [volume, setting] = value.split(" ");
			return change("PATCH", volume, "/options", {options: [{key: "features.trash", value: setting}]});
		},
		findDeleted(volume) {
			open($("#findDeleted")).volume.value = volume;
		},
		restoreDeleted(value) {
			const [volume, entry] = volumeAndKey(value), fields = open($("#restoreDeleted"));
			fields.entry.value = entry;
			fields.shown.value = visible(JSON.parse(entry).path);
			fields.volume.value = volume;
		},
		emptyTrash: volume => ask(`Empty the trash of ${volume}?`, "All users' deleted files will be gone for good.",
			() => run(volume, {what: "empty"}), {name: volume}),
	};
}
