// Agents of earlier versions send drift with only texts, and their managers pass on nothing else. So clients add the fields.
// The patterns are the formats of those versions: they stay as they are when a text is reworded.
import type { Drift } from "./drift.ts";

const pathOf = ({ object, action }: Drift): Drift["path"] => {
  const [, from = "", to = ""] = /tsctl net why (\S*) (\S+)$/.exec(action) ?? [];
  return { scope: object.split(" ")[0]!, node: /\bnode (\S+)$/.exec(object)?.[1] ?? "", from, to };
};

export const withFields = (drift: Drift): Drift => {
  if (drift.outcome !== undefined) return drift;
  const outcome = /^(repaired|failed)/.exec(drift.action)?.[1] ?? "open";
  const again = /^repaired; changed again (?:once|(\d+))/.exec(drift.action);
  return {
    ...drift,
    outcome,
    repairs: again ? Number(again[1] ?? 1) + 1 : Number(outcome === "repaired"),
    network: /\b(?:overlay|network) ([^\s)]+)/.exec(drift.object)?.[1],
    path: drift.kind === "path" ? pathOf(drift) : undefined,
  };
};
