// Applies the bridge option host_binding_ipv4, the default address of ports in mode host. The address is written into the stored
// ports, so the scheduler and the nodes treat it like any other.

import type { ReadTx } from "#control-plane/state/types.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type PortConfig, PortMode, type ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { givenHostIp, portText } from "#specs/network/ports.ts";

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
 */
export const withHostBinding = (tx: ReadTx, spec: ServiceSpec): ServiceSpec => {
  const address = defaultAddress(tx, spec);
  if (address === "") return { ...spec, ports: spec.ports.map(withoutOrigin) };
  const takesDefault = (port: PortConfig): boolean => port.mode === PortMode.HOST && isImplicitlyOpen(port);
  const ports = spec.ports.map((port) =>
    takesDefault(port) ? { ...port, hostIp: address, defaultHostIp: address } : port,
  );
  return { ...spec, ports };
};

/** Warns about ports in mode ingress, which the option does not restrict. */
export const openPortWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => {
  const address = defaultAddress(tx, spec);
  const port = spec.ports.find(isImplicitlyOpen);
  if (address === "" || port === undefined) return [];
  const what = port.published === 0 ? `the port for target ${port.target}` : `port ${portText(port)}`;
  return [
    `service ${specName(spec)}: ${what} is open on all addresses, because host_binding_ipv4 applies only to ports in mode host. ` +
      `Give each port a host_ip: ${address}, or 0.0.0.0 to keep it open`,
  ];
};
