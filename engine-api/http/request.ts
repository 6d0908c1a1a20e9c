// Makes the requests of Node.js behave as Docker's clients expect from a server in Go.
import { IncomingMessage } from "node:http";

export class EngineRequest extends IncomingMessage {
  declare private hasUpgradeHeaders: boolean;

  /** The server of Node.js reads this. Its parser requires `Connection: Upgrade` too, and Docker does not. */
  get upgrade(): boolean {
    return this.hasUpgradeHeaders || (this.method === "POST" && this.headers.upgrade === "tcp");
  }

  set upgrade(value: boolean) {
    this.hasUpgradeHeaders = value;
  }

  /** A route that stops reading leaves the request open, so that `discardBody` can read the rest. */
  override [Symbol.asyncIterator](): NodeJS.AsyncIterator<Buffer> {
    return this.iterator({ destroyOnReturn: false });
  }
}
