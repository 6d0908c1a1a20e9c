// The settings `--health-cmd` and `--no-healthcheck`. Both set the test of a health check, which has the format of
// Docker's API: a list that begins with CMD, CMD-SHELL or NONE.
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";
import { joinCommand } from "#specs/quantities.ts";
import * as stack from "#specs/stack/reader.ts";
import type { Scalar } from "./setting.ts";

const KINDS = ["CMD", "CMD-SHELL", "NONE"];

/** In stack files, a command line for the shell or the list itself. */
export const healthTest: Scalar<string[]> = {
  shape: "scalar",
  placeholder: "<command>",
  json: "texts",
  fromFlag: (_, __, written) => (written === "" ? [] : ["CMD-SHELL", written]),
  fromStack: (value) => (value.node.kind === "text" ? ["CMD-SHELL", stack.text(value)] : stack.texts(value)),
  render: ([kind, ...words]) => {
    if (kind === "NONE") return "none";
    return kind === "CMD" ? joinCommand(words) : words.join(" ");
  },
};

export const noHealthCheck: Scalar<string[]> = {
  shape: "scalar",
  placeholder: "",
  fromFlag: (_, __, written) => (written === "true" ? ["NONE"] : []),
  fromStack: (value) => (stack.flag(value) ? ["NONE"] : undefined),
  render: ([kind]) => String(kind === "NONE"),
};

export const checkHealthTest = (issues: Issues, field: string, [kind, ...words]: readonly string[]): void => {
  const isKnown = kind === undefined || KINDS.includes(kind);
  issues.check(isKnown, field, "it does not begin with CMD", "Begin the list with CMD, CMD-SHELL or NONE");
  if (kind === "CMD") issues.check(words.length > 0, field, "it has no program", "Add a program after CMD");
  if (kind === "CMD-SHELL")
    issues.check(words.length === 1, field, "CMD-SHELL needs one command line", "Write it as one string, or use CMD");
};

export const ON_UNHEALTHY = { replace: "replace", wait: "wait" } as const;

export const checkOnUnhealthy = (issues: Issues, field: string, action: string): void => {
  issues.check(Object.hasOwn(ON_UNHEALTHY, action), field, isNot(action, "an action"), "Use replace or wait");
};
