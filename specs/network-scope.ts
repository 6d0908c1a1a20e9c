import type { Network } from "#proto/gen/types.ts";

/**
 * Docker's scope of a network. `docker stack deploy` only accepts external networks of the scope "swarm". Those that Docker has on
 * each host are "local", although the cluster stores them once: the built-in and the config-only networks.
 */
export const scopeOf = ({ spec, predefined }: Network): "swarm" | "local" => {
  if (spec?.ingress) return "swarm";
  return predefined || spec?.configOnly || spec?.node ? "local" : "swarm";
};
