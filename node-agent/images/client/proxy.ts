import { selectProxy } from "#base/node/http-proxy.ts";
import type { Environment } from "#base/node/stored-credentials.ts";
import { badConfiguration } from "./failure.ts";

export const proxyFor = (url: URL, env: Environment): URL | undefined => selectProxy(url, env, badConfiguration);
