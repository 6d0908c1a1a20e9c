// Reads what the program has denied or audited.
import { watchFd } from "#base/linux/poll.ts";
import { takeEntries } from "#net/kernel/bpf.ts";
import { openRing } from "#net/kernel/bpf-ring.ts";
import { addressIn, digestAt } from "./encode.ts";
import { ACTION, DENIAL_KEY, PROTOCOL, TUPLE } from "./layout.ts";
import type { Links } from "./links.ts";
import type { PolicyMaps } from "./maps.ts";
import type { RuleMaps } from "./rules.ts";
import type { Denial, PolicyKernel } from "./types.ts";

const PROTOCOL_NAMES: Readonly<Record<number, string>> = {
  [PROTOCOL.tcp]: "tcp",
  [PROTOCOL.udp]: "udp",
  [PROTOCOL.sctp]: "sctp",
  [PROTOCOL.icmp]: "icmp",
  [PROTOCOL.icmp6]: "icmp",
};

const decode = (key: Buffer, value: Buffer): Omit<Denial, "link" | "peer"> => {
  const isOut = key[DENIAL_KEY.isOut] === 1;
  return {
    direction: isOut ? "out" : "in",
    client: addressIn(key, isOut ? "local" : "remote"),
    server: addressIn(key, isOut ? "remote" : "local"),
    protocol: PROTOCOL_NAMES[key[TUPLE.protocol]!] ?? String(key[TUPLE.protocol]),
    port: key.readUInt16BE(DENIAL_KEY.port),
    isAudited: key[DENIAL_KEY.action] === ACTION.audit,
    hasProbePort: key[DENIAL_KEY.hasProbePort] === 1,
    count: Number(value.readBigUInt64LE()),
  };
};

/** `close` closes the map `bell`. */
export const openDenials = (
  maps: PolicyMaps,
  links: Links,
  rules: RuleMaps,
): Pick<PolicyKernel, "takeDenials" | "onDenials" | "close"> => {
  const bell = openRing(maps.bell.entries, maps.bell.fd);
  let listener: (() => void) | undefined;
  let unwatch: (() => void) | undefined;
  let isClosed = false;
  const pause = (): void => {
    unwatch?.();
    unwatch = undefined;
  };
  const watch = (): void => {
    if (listener === undefined || isClosed) return;
    unwatch ??= watchFd(bell.fd, "readable", () => {
      pause();
      listener?.();
    });
  };
  return {
    takeDenials: () => {
      if (isClosed) return [];
      bell.take();
      const denials: Denial[] = [];
      takeEntries(maps.denials, (key, value) => {
        const link = links.slotOf(key)?.link;
        if (link !== undefined)
          denials.push({ link, peer: rules.identityOf(digestAt(key, DENIAL_KEY.peer)), ...decode(key, value) });
      });
      watch();
      return denials;
    },
    onDenials: (next) => {
      listener = next;
      watch();
    },
    close: () => {
      isClosed = true;
      pause();
      bell.close();
    },
  };
};
