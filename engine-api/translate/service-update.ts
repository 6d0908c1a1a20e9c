// Updates of services by Docker's clients. They read a service, change some fields, and send all of it. Its other settings,
// which Docker's API can't express, must not be lost.

import { sameData } from "#base/same-data.ts";
import { serviceFromDocker, serviceSpecToDocker, shownImageOf } from "#engine-api/translate/services.ts";
import type { PortConfig, ServiceSpec } from "#proto/gen/types.ts";
import { familiarName } from "#proto/model/image.ts";
import { givenHostIp, givenPort, portDefaults } from "#specs/network/ports.ts";
import { withoutLabelPolicy } from "#specs/policy/labels.ts";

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

/**
 * Gives ports the addresses that their numbers have now, unless the client has sent one. Otherwise a port whose target is
 * changed would be opened on all addresses.
 */
const withAddresses = (
  merged: readonly PortConfig[],
  sent: readonly PortConfig[],
  stored: readonly PortConfig[],
): PortConfig[] => {
  const left = new Set(stored);
  return sent.map(portDefaults).map(({ protocol, published, target }, i) => {
    const { hostIp } = sent[i]!;
    const same = [...left].filter((port) => port.protocol === protocol && port.published === published);
    const candidates = hostIp === "" ? same : same.filter((port) => port.hostIp === hostIp);
    const former = candidates.find((port) => port.target === target) ?? (published === 0 ? undefined : candidates[0]);
    if (former !== undefined) left.delete(former);
    return { ...givenPort(merged[i]!), hostIp: hostIp || (former ? givenHostIp(former) : "") };
  });
};

/** Clients repeat the image that they have read in each update, whatever they change. */
export const repeatsImage = (stored: ServiceSpec, sent: ServiceSpec): boolean =>
  familiarName(shownImageOf(stored.task!.container!)) === familiarName(sent.task?.container?.image ?? "");

/**
 * Reads the body of `POST /services/{id}/update`. Keeps the settings of the service that clients don't see, and its image
 * unless the client sends another one, or the name without its digest.
 */
export const updatedService = (stored: ServiceSpec, body: Record<string, unknown>): ServiceSpec => {
  const shown = serviceFromDocker(serviceSpecToDocker(stored));
  const wanted = serviceFromDocker(body);
  const spec = merge(shown, wanted, withoutLabelPolicy(stored)) as ServiceSpec;
  const hasAddresses = stored.ports.some(({ hostIp, allAddresses }) => hostIp !== "" || allAddresses);
  const ports = hasAddresses ? withAddresses(spec.ports, wanted.ports, stored.ports) : spec.ports;
  const { image, imageDigest } = stored.task!.container!;
  // A name with a digest pins itself. It may come from a deployment, for which the managers must check their tags.
  const kept = { image, imageDigest: image.includes("@") ? "" : imageDigest };
  const pinned = repeatsImage(stored, wanted) ? kept : { imageDigest: "" };
  const container = { ...spec.task!.container!, ...pinned };
  return { ...spec, ports, task: { ...spec.task!, container } };
};
