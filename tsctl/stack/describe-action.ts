import type { StackAction } from "#proto/gen/control.ts";

const VERBS: Readonly<Record<string, string>> = {
  create: "Creating",
  update: "Updating",
  recreate: "Recreating",
  unchanged: "Unchanged",
  resume: "Resuming update of",
  remove: "Removing",
  keep: "Keeping rotated",
  "roll back": "Rolling back",
  move: "Updating the networks of",
};

export const describeAction = (action: StackAction): string =>
  `${VERBS[action.action] ?? action.action} ${action.kind} ${action.name}\n`;
