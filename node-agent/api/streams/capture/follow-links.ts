import type { Link } from "#net/codec/link.ts";
import { watchNetns } from "#net/kernel/events.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";

/**
 * Calls `onLink` once for each link of a namespace, as soon as it is up. `gone` is aborted when the link is deleted, and by the
 * returned function, which ends the calls.
 */
export const followLinks = (netnsPath: string, onLink: (link: Link, gone: AbortSignal) => void): (() => void) => {
  const known = new Map<number, AbortController>();
  const add = (link: Link): void => {
    if (!link.up || known.has(link.index)) return;
    const gone = new AbortController();
    known.set(link.index, gone);
    onLink(link, gone.signal);
  };
  const remove = (index: number): void => {
    known.get(index)?.abort();
    known.delete(index);
  };
  const rtnl = Rtnl.open(netnsPath);
  let watch: { close(): void } | undefined;
  const stop = (): void => {
    watch?.close();
    rtnl.close();
    known.keys().forEach(remove);
  };
  try {
    watch = watchNetns(netnsPath, ["link"], (event) => {
      if (event.topic === "overrun") rtnl.linkDump().forEach(add);
      else if (event.topic === "link" && event.gone) remove(event.link.index);
      else if (event.topic === "link") add(event.link);
    });
    rtnl.linkDump().forEach(add);
  } catch (error) {
    stop();
    throw error;
  }
  return stop;
};
