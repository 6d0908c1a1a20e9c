// The differences between the versions of a service, as `tsctl stack plan` describes them. The managers keep the settings
// from before the last change. Earlier versions are known as long as one of their tasks is.
import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import type { Control } from "#client/connection.ts";
import type { SettingChange, Version } from "#dashboard/model/answers.ts";
import type { Event } from "#proto/gen/control.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { authorText } from "#proto/model/user.ts";
import { type NetworkNames, serviceChanges, withoutValues } from "#specs/spec-changes.ts";

const MAX_CHANGES = 100;
const MAX_VERSIONS = 10;

const shownChange = (change: SettingChange): SettingChange => {
  const shown = withoutValues(change);
  return { ...shown, isHidden: !sameData(shown, change) };
};

type Options = { readonly networkName: NetworkNames; readonly hidesValues: boolean; readonly signal: AbortSignal };

/** The changes of a service's settings, oldest first. */
const readUpdates = async (control: Control, id: string, signal: AbortSignal): Promise<Event[]> => {
  const filters = Object.entries({ type: ["service"], service: [id], event: ["update", "rollback_started"] }).map(
    ([key, values]) => ({ key, values }),
  );
  const found: Event[] = [];
  for await (const { events } of control.events({ filters, since: 0, until: 0, follow: false }, { signal }))
    found.push(...events);
  return found;
};

/** Newest first. Throws `not_found` if no service has this id. */
export const readVersions = async (control: Control, id: string, options: Options): Promise<Version[]> => {
  const { networkName, hidesValues, signal } = options;
  const { services } = await control.listServices({ filters: [{ key: "id", values: [id] }] }, { signal });
  const { spec, previousSpec } = services.find(({ service }) => service?.id === id)?.service ?? {};
  if (spec === undefined) throw fieldError("not_found", "service", "it does not exist", "See `tsctl service ls`");
  const { tasks } = await control.listTasks({ filters: [{ key: "service", values: [id] }] }, { signal });

  const updates = await readUpdates(control, id, signal);

  const compare = (title: string, before: ServiceSpec, after: ServiceSpec, event: Event | undefined): Version => {
    const all = serviceChanges(networkName, before, after);
    const changes = all.slice(0, MAX_CHANGES);
    return { title, author: event ? authorText(event) : "", changes, omitted: all.length - changes.length };
  };
  const known = [...new Map(tasks.map((task) => [task.specVersion, { ...spec, task: task.spec }]))].sort(
    ([a], [b]) => b - a,
  );
  const versions = known.slice(1, MAX_VERSIONS).map(([older, before], i) => {
    const [newer, after] = known[i]!;
    const event = updates.find(({ specVersion }) => specVersion === newer);
    return compare(`Version ${older} to ${newer}`, before, after, event);
  });
  if (previousSpec !== undefined) {
    const last = compare("Last change", previousSpec, spec, updates.at(-1));
    const isRepeated = versions[0]?.changes.every((change) => last.changes.some((other) => sameData(change, other)));
    versions.splice(0, isRepeated ? 1 : 0, last);
  }
  return hidesValues
    ? versions.map((version) => ({ ...version, changes: version.changes.map(shownChange) }))
    : versions;
};
