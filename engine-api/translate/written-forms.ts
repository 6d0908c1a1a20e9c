// Docker returns the spec of a service as the client has written it. The managers add defaults and store values in one form.
// So a service keeps the written form of each field that differs, together with the value for which it stands. A form no longer
// applies when that value has changed, for example by `tsctl service update`.
import { sameData } from "#base/same-data.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { writtenPrivileges } from "#engine-api/translate/privileges.ts";

type Json = Readonly<Record<string, unknown>>;

/** An absent value means an absent field. */
type Form = { readonly path: string; readonly stored?: unknown; readonly written?: unknown };

/** Returns the written form of a field that is present. `stored`: the value that its spec has. */
type Reader = (parent: Fields, name: string, stored: unknown) => unknown;

const asStored: Reader = (_parent, _name, stored) => stored;
const integer: Reader = (parent, name) => parent.integer(name);
const positive: Reader = (parent, name) => parent.integer(name) || undefined;
const texts: Reader = (parent, name) => (parent.texts(name).length > 0 ? parent.texts(name) : undefined);

/** Adds the options that change nothing on these nodes. */
const mounts: Reader = (parent, name, stored) =>
  (stored as Json[] | undefined)?.map((mount, i) => {
    const written = parent.objects(name)[i]!;
    const driver = written.object("VolumeOptions").object("DriverConfig").text("Name");
    const volume = mount.VolumeOptions as Json | undefined;
    const DriverConfig = omitEmpty({ Name: driver, ...(volume?.DriverConfig as Json) });
    const CreateMountpoint = written.object("BindOptions").flag("CreateMountpoint");
    return omitEmpty({
      ...mount,
      Consistency: written.text("Consistency"),
      BindOptions: omitEmpty({ ...(mount.BindOptions as Json), CreateMountpoint }),
      VolumeOptions: omitEmpty({ ...volume, DriverConfig }),
    });
  });

const CONTAINER = "TaskTemplate.ContainerSpec";

/** The fields that Docker fills in for `insertDefaults`. */
const WITH_DEFAULTS: Readonly<Record<string, Reader>> = {
  UpdateConfig: asStored,
  "UpdateConfig.Monitor": positive,
  RollbackConfig: asStored,
  "RollbackConfig.Monitor": positive,
  "TaskTemplate.Placement": asStored,
  "TaskTemplate.Resources": asStored,
  "TaskTemplate.RestartPolicy": asStored,
  "TaskTemplate.RestartPolicy.Delay": integer,
  [`${CONTAINER}.DNSConfig`]: asStored,
  [`${CONTAINER}.StopGracePeriod`]: integer,
};

/** By path. Objects come before their fields. */
const READERS: Readonly<Record<string, Reader>> = {
  ...WITH_DEFAULTS,
  EndpointSpec: asStored,
  "TaskTemplate.Placement.Constraints": texts,
  "TaskTemplate.Resources.Limits": asStored,
  "TaskTemplate.Resources.Reservations": asStored,
  "TaskTemplate.RestartPolicy.Window": integer,
  [`${CONTAINER}.Env`]: texts,
  [`${CONTAINER}.Healthcheck.Interval`]: positive,
  [`${CONTAINER}.Healthcheck.StartInterval`]: positive,
  [`${CONTAINER}.Healthcheck.StartPeriod`]: positive,
  [`${CONTAINER}.Healthcheck.Timeout`]: positive,
  [`${CONTAINER}.Hosts`]: texts,
  [`${CONTAINER}.Init`]: asStored,
  [`${CONTAINER}.Mounts`]: mounts,
  [`${CONTAINER}.Privileges`]: (parent, name) => writtenPrivileges(parent.object(name)),
};

/** Texts of specs have at most 64 KiB. Fields whose forms don't fit are returned as they are stored. */
const MOST_CHARACTERS = 60_000;

const valueAt = (json: unknown, path: readonly string[]): unknown =>
  path.reduce((value, name) => (value as Json | undefined)?.[name], json);

/** Replaces or removes a field. Changes nothing if the object that would contain it is absent. */
const withValue = (json: Json, [name = "", ...rest]: readonly string[], value: unknown): Json => {
  if (rest.length > 0) return json[name] ? { ...json, [name]: withValue(json[name] as Json, rest, value) } : json;
  const { [name]: _, ...others } = json;
  return value === undefined ? others : { ...json, [name]: value };
};

/**
 * Returns the forms of a request as JSON.
 * @param spec the description of the spec that the managers will store for it
 */
export const formsToKeep = (body: Fields, spec: Json): string => {
  const forms: Form[] = [];
  for (const [path, read] of Object.entries(READERS)) {
    if (forms.some((form) => path.startsWith(`${form.path}.`))) continue;
    const names = path.split(".");
    const stored = valueAt(spec, names);
    const name = names.pop()!;
    const parent = names.reduce((fields, field) => fields.object(field), body);
    const form = { path, stored, written: parent.has(name) ? read(parent, name, stored) : undefined };
    if (!sameData(form.written, stored) && JSON.stringify([...forms, form]).length <= MOST_CHARACTERS) forms.push(form);
  }
  return JSON.stringify(forms);
};

/**
 * Gives the description of a spec the forms that still apply.
 * @param kept from `formsToKeep`
 * @param hasDefaults show the defaults of fields that the client has left out
 */
export const withWrittenForms = (spec: Json, kept: string, hasDefaults: boolean): Json => {
  let shown = spec;
  for (const { path, stored, written } of JSON.parse(kept) as Form[]) {
    if (hasDefaults && written === undefined && Object.hasOwn(WITH_DEFAULTS, path)) continue;
    const names = path.split(".");
    if (sameData(valueAt(spec, names), stored)) shown = withValue(shown, names, written);
  }
  return shown;
};
