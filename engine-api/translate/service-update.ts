// Updates of services by Docker's clients. They read a service, change some fields, and send all of it. Its other settings,
// which Docker's API can't express, must not be lost.
import { sameData } from "#base/same-data.ts";
import { serviceFromDocker, serviceSpecToDocker } from "#engine-api/translate/services.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";

type Data = Readonly<Record<string, unknown>>;

const isData = (value: unknown): value is Data =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Uint8Array);

/**
 * Applies the difference between `shown` and `wanted` to `stored`.
 * @param shown what the client has read, so `stored` without some fields
 */
const merge = (shown: unknown, wanted: unknown, stored: unknown): unknown => {
  if (sameData(shown, wanted)) return stored;
  if (Array.isArray(shown) && Array.isArray(wanted) && Array.isArray(stored) && shown.length === stored.length)
    return wanted.map((item) => {
      const at = shown.findIndex((other) => sameData(other, item));
      return at < 0 ? item : stored[at];
    });
  if (!isData(shown) || !isData(wanted) || !isData(stored)) return wanted;
  const names = new Set([...Object.keys(stored), ...Object.keys(wanted)]);
  const merged = [...names].map((name) => [name, merge(shown[name], wanted[name], stored[name])] as const);
  return Object.fromEntries(merged.filter(([, value]) => value !== undefined));
};

/** Reads the body of `POST /services/{id}/update`. Keeps the settings of the service that clients don't see. */
export const updatedService = (stored: ServiceSpec, body: Record<string, unknown>): ServiceSpec => {
  const shown = serviceFromDocker(serviceSpecToDocker(stored));
  const spec = merge(shown, serviceFromDocker(body), stored) as ServiceSpec;
  // The managers look for the present image of this name.
  const container = { ...spec.task!.container!, imageDigest: "" };
  return { ...spec, task: { ...spec.task!, container } };
};
