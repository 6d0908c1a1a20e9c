import { RestartCondition, type Service } from "#proto/gen/types.ts";
import { isJob } from "./service.ts";

/** The ids of the versions of its secrets, by their names. Undefined if it has none, or if it only runs once. */
export const secretVersionsOf = ({ spec }: Service): Record<string, string> | undefined => {
  const secrets = spec?.task?.container?.secrets ?? [];
  const runsOnce = isJob(spec) || spec?.task?.restart?.condition === RestartCondition.RESTART_NONE;
  if (secrets.length === 0 || (runsOnce && spec?.schedule === undefined)) return undefined;
  return Object.fromEntries(secrets.map(({ name, id }) => [name, id]));
};
