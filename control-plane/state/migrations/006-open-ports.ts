// On a bridge with the option host_binding_ipv4, a port in mode host without an address is open on all addresses if it was
// stored before the option took effect. That may be on purpose, so it now says so, and an update of its service keeps it.
import type { ReadTx } from "#control-plane/state/types.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type PortConfig, PortMode, type ServiceSpec } from "#proto/gen/types.ts";
import type { Migration } from "./migration.ts";

const isUnmarked = ({ mode, hostIp, allAddresses }: PortConfig): boolean =>
  mode === PortMode.HOST && hostIp === "" && !allAddresses;

const hasHostBinding = (tx: ReadTx, { task }: ServiceSpec): boolean => {
  const networks = task?.networks.map(({ target }) => tx.get("network", target)?.spec);
  const bridge = networks?.find((spec) => driverProperties(spec?.driver).takesHostPorts);
  return !["", "0.0.0.0"].includes(bridgeOptions(bridge?.options ?? {}).hostBindingIpv4);
};

const marked = (ports: readonly PortConfig[]): PortConfig[] =>
  ports.map((port) => (isUnmarked(port) ? { ...port, allAddresses: true } : port));

/** The same object if it has no such port. */
const withMarkedPorts = (tx: ReadTx, spec: ServiceSpec | undefined): ServiceSpec | undefined =>
  spec?.ports.some(isUnmarked) && hasHostBinding(tx, spec) ? { ...spec, ports: marked(spec.ports) } : spec;

export const openPorts: Migration<"service"> = {
  name: "open ports",
  table: "service",
  rewrite(tx, service) {
    const spec = withMarkedPorts(tx, service.spec);
    const previousSpec = withMarkedPorts(tx, service.previousSpec);
    if (spec === service.spec && previousSpec === service.previousSpec) return;
    const ports = spec === service.spec ? service.ports : marked(service.ports);
    tx.put("service", { ...service, spec, previousSpec, ports });
  },
};
