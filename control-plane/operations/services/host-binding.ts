// Applies the bridge option host_binding_ipv4, the default address of ports in mode host. The address is written into the stored
// ports, so the scheduler and the nodes treat it like any other.

import { clusterVersion } from "#control-plane/state/node-versions.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type PortConfig, PortMode, type ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { versionOfField } from "#proto/versions.ts";
import { givenHostIp, portText, samePort } from "#specs/network/ports.ts";

/** The address of the first bridge, to which the ports lead. Empty: all addresses. */
const defaultAddress = (tx: ReadTx, { task }: ServiceSpec): string => {
  const networks = task?.networks.map(({ target }) => tx.get("network", target)?.spec);
  const bridge = networks?.find((spec) => driverProperties(spec?.driver).takesHostPorts);
  const address = bridgeOptions(bridge?.options ?? {}).hostBindingIpv4;
  return address === "0.0.0.0" ? "" : address;
};

const isImplicitlyOpen = (port: PortConfig): boolean => port.hostIp === "" && givenHostIp(port) === "";

const withoutOrigin = ({ defaultHostIp: _, allAddresses: __, ...port }: PortConfig): PortConfig => port;

/**
 * Gives ports without an address that of their bridge.
 * @param spec validated, with networks as ids
 * @param before the stored spec that it replaces
 */
export const withHostBinding = (tx: ReadTx, spec: ServiceSpec, before?: ServiceSpec): ServiceSpec => {
  const address = defaultAddress(tx, spec);
  if (address === "") return { ...spec, ports: spec.ports.map(withoutOrigin) };
  // Earlier versions have stored "0.0.0.0:80:80" like "80:80", so these ports may be open on purpose.
  const kept = before && defaultAddress(tx, before) === address ? before.ports.filter(isImplicitlyOpen) : [];
  const takesDefault = (port: PortConfig): boolean =>
    port.mode === PortMode.HOST && isImplicitlyOpen(port) && !kept.some((other) => samePort(other, port));
  const ports = spec.ports.map((port) =>
    takesDefault(port) ? { ...port, hostIp: address, defaultHostIp: address } : port,
  );
  // During an upgrade, the address itself works on all nodes.
  const version = versionOfField("ServiceSpec.ports.defaultHostIp?");
  const isKnown = (tx.cluster()?.requiredVersion ?? 0) >= version || clusterVersion(tx) >= version;
  return { ...spec, ports: isKnown ? ports : ports.map(withoutOrigin) };
};

/** Warns about ports that the option does not restrict: those in mode ingress, and those of earlier versions. */
export const openPortWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => {
  const address = defaultAddress(tx, spec);
  const port = spec.ports.find(isImplicitlyOpen);
  if (address === "" || port === undefined) return [];
  const what = port.published === 0 ? `the port for target ${port.target}` : `port ${portText(port)}`;
  return [
    `service ${specName(spec)}: ${what} is open on all addresses, because host_binding_ipv4 applies only to new ports in mode host. ` +
      `Give each port a host_ip: ${address}, or 0.0.0.0 to keep it open`,
  ];
};
