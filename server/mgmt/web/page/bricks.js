// Replacing bricks, and the pool's own plan to do so.

import {ask, onSubmit, open} from "./dialogs.js";
import {$, h} from "./dom.js";
import {brickName, bricksOf, bytes, card, duration, link, pill, room, table, tool, volumeAndKey} from "./parts.js";

const moveTones = {running: "notice", ready: "notice", blocked: "warning", stalled: "warning"};

// moves shows the repairs and moves of the plan for which wanted is true.
export function moves(state, wanted) {
	const list = state.health.moves?.filter(wanted) ?? [];
	const timeLeft = m => m.state === "delayed" ? "begins in " + duration(m.left) : "about " + duration(m.left);
	return h("div", list.length > 0 && card("Repairs and moves", false, table(state, list, {
		"From and to": m => [m.brick, m.to && h("div", "→ " + m.to)],
		Reason: m => [m.live ? "Move in " : "Repair of ", link("volumes", m.volume), h("div.dim", m.reason)],
		State: m => [pill([moveTones[m.state] ?? "idle", m.state]), m.waiting && h("div.dim", m.waiting)],
		Copied: m => [room(m.copied ?? 0, m.total), m.rate && h("div.room.dim", bytes(m.rate) + "/s")],
		"Time left": m => m.left ? h("div.room", timeLeft(m)) : "–",
	}, 10)));
}

// brickTool is the button in a brick's row. The bricks on a device are the pool's to place, so they have none.
export const brickTool = (state, b) => !b.device && b.volume.replica > 1 && b.volume.status === "Started" &&
	tool(state, "replaceBrick", `${b.volume.name} ${brickName(b)}`, "Replace");

export const offlineWarning = "Changes that no other brick has will be lost; the pool refuses if it knows of any.";

export function brickActions({state, change}) {
	onSubmit($("#replace form"), ({volume, brick, host, path, force}) => change("POST", volume.value, "/replace-brick",
		{brick: brick.value, new: `${host.value}:${path.value}`, strict: !force.checked}));
	return {
		replaceBrick(value) {
			const [volume, name] = volumeAndKey(value);
			const all = bricksOf(state.health.volumes.find(v => v.name === volume));
			const old = all.find(b => brickName(b) === name), fields = open($("#replace"));
			const inSet = node => all.some(b => b !== old && b.set === old.set && b.node === node.uuid);
			const nodes = state.health.nodes.filter(n => n.answers), suitable = nodes.filter(n => !inSet(n));
			fields.volume.value = volume;
			fields.brick.value = name;
			fields.consequence.value = old.state === "online"
				? "It is copied while it serves, so its set keeps all its copies. " +
					"If it has gone offline by the time you confirm, it is given up instead."
				: "It is not online, so the new brick is healed from the others. " + offlineWarning;
			fields.host.replaceChildren(...nodes.map(
				n => new Option(n.hostname + (inSet(n) ? " (has another brick of this set)" : ""), n.hostname)));
			fields.host.value = (suitable.find(n => n.uuid === old.node) ?? suitable[0])?.hostname;
		},
		resetBrick(value) {
			const [volume, brick] = volumeAndKey(value);
			ask(`Rebuild ${brick}?`, "Make sure that its disk is mounted. The brick stays at its path, and is healed " +
				"from the others. " + offlineWarning, async force => {
				await change("POST", volume, "/reset-brick", {what: "start", brick});
				await change("POST", volume, "/reset-brick", {what: "commit", brick, new: brick, force, strict: !force});
			}, {force: "allow the root filesystem, a mount point, and a directory that still has the brick's files"});
		},
	};
}
