// The events in a snapshot are no objects, so no command can rewrite them. Those of 0.1.0 have only a text, and get their
// codes when a manager reads the snapshot. The pattern is the format of that release.
import type { ErrorInfo } from "#base/coded-text.ts";
import type { Event } from "#proto/gen/control.ts";

const CHANGE_FORMAT = /\b(image|replicas|role|availability): (\S+) -> ([^\s,]+)/g;

const infoOf = ({ type, action, reason }: Event): ErrorInfo | undefined => {
  const args: Record<string, string> = {};
  if (action === "die" && reason === "exit code 0") return { code: "completed", args };
  if (action === "health_status") return { code: reason === "healthy" ? "healthy" : "unhealthy", args };
  if (action !== "update" || (type !== "service" && type !== "node")) return undefined;
  for (const [, field, before, after] of reason.matchAll(CHANGE_FORMAT)) {
    const name = field === "role" ? "desiredrole" : field;
    Object.assign(args, { [`${name}.old`]: before, [`${name}.new`]: after });
  }
  return { code: "changed", args };
};

export const migrateEvent = (event: Event): Event => {
  const info = event.info ?? infoOf(event);
  return info === event.info ? event : { ...event, info };
};
