// Pings other hosts at their own addresses. If that has no answer, it also pings them on the ingress network: these packets
// travel in VXLAN, which every firewall between nodes must allow.
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { createPinger } from "#net/kernel/pinger.ts";
import { overlayNs } from "#net/model/ifname.ts";
import type { Ping } from "#node-agent/network/reconciler/peers/detector.ts";
import type { MeshAddresses } from "#node-agent/network/reconciler/peers/targets.ts";

/** A socket keeps a deleted namespace and its VXLAN device alive, so the one on the ingress network is closed this often. */
const MESH_SOCKET_MS = 1_000;
/** A host that has answered only on the ingress network is tried directly again after this time. */
const DIRECT_RETRY_MS = 5_000;

export type HostPings = {
  /** Returns false if this node can't use the path on which the host has last answered. */
  send(ping: Ping, mesh: MeshAddresses | undefined): boolean;
  /** Returns the hosts that have answered since the last call. */
  read(): string[];
  /** Closes the sockets until the next ping. */
  close(): void;
};

export const createHostPings = (runDir: string, clock: Clock, logger: Logger): HostPings => {
  const direct = createPinger();
  const inMesh = createPinger();
  /** The hosts whose last answer came over the ingress network, with the time of the next direct ping. */
  const meshOnly = new Map<string, number>();
  let closeMeshAt = 0;
  let hasWarned = false;

  const sendDirect = (host: string): boolean => {
    try {
      direct.send({ netnsPath: null, source: "" }, host, host);
      return true;
    } catch (error) {
      if (!hasWarned) logger.warn("failed to ping another node, so its loss may be noticed late", { host, error });
      hasWarned = true;
      return false;
    }
  };
  const sendInMesh = (host: string, mesh: MeshAddresses | undefined): boolean => {
    const address = mesh?.others.get(host);
    if (mesh === undefined || address === undefined) return false;
    try {
      inMesh.send({ netnsPath: join(runDir, "netns", overlayNs(mesh.vni)), source: mesh.own }, address, host);
      return true;
    } catch (error) {
      // The network may not be set up yet.
      logger.debug("failed to ping another node on the ingress network", { host, error });
      return false;
    }
  };

  return {
    send({ address, isRepeat }, mesh) {
      const directAt = meshOnly.get(address);
      if (directAt === undefined) {
        if (isRepeat) sendInMesh(address, mesh);
        return sendDirect(address);
      }
      if (isRepeat || clock.monotonic() >= directAt) {
        meshOnly.set(address, clock.monotonic() + DIRECT_RETRY_MS);
        sendDirect(address);
      }
      const isSent = sendInMesh(address, mesh);
      if (!isSent) meshOnly.delete(address);
      return isSent;
    },
    read() {
      const overMesh = inMesh.read();
      const directly = direct.read();
      for (const host of overMesh) if (!meshOnly.has(host)) meshOnly.set(host, 0);
      for (const host of directly) meshOnly.delete(host);
      if (clock.monotonic() >= closeMeshAt) {
        inMesh.close();
        closeMeshAt = clock.monotonic() + MESH_SOCKET_MS;
      }
      return [...overMesh, ...directly];
    },
    close() {
      direct.close();
      inMesh.close();
      meshOnly.clear();
    },
  };
};
