// The keys of `x-tests`, which docs/reference/network-tests.md describes.
import { keys } from "#specs/stack/key-set.ts";

export const TEST = keys("x-tests", [
  "from",
  "to",
  "expect",
  "client_address",
  "encrypted",
  "resolves_to",
  "max_rtt",
  "max_loss",
  "http_status",
  "full_size",
  "fault",
]);

export const FAULT = keys("x-tests.fault", ["from", "to", "loss", "delay", "rate", "partition", "refuse", "for"]);
