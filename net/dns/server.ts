// The DNS server of one container. It serves UDP and TCP on sockets that were opened in the container's namespace
// (net/kernel/sockets.ts). The sockets are passed as descriptors, which the server then owns. The server itself runs in
// the agent.
import type { Socket as TcpSocket } from "node:net";
import type { Random } from "#base/random.ts";
import type { Forwarder } from "./forwarder.ts";
import { parseQuery, type Query, RCODE, response } from "./packet.ts";
import { RecentAnswers } from "./recent-answers.ts";
import { TcpListener } from "./tcp-listener.ts";
import { portOf, type UdpClient, UdpListener } from "./udp-listener.ts";
import { framed } from "./upstream.ts";
import { fitted, responseCode } from "./wire.ts";
import { resolve, type Zone } from "./zone.ts";

const TCP_BYTES = 65_535;
const TCP_IDLE_MS = 10_000;
const TCP_QUERIES_IN_FLIGHT = 32;
/** Maximum number of forwarded queries of one container in flight. */
export const MAX_FORWARDED = 256;
/** For this time after a start with a backlog, up to `MAX_WAITING` further queries wait for their turn instead of failing. */
const BACKLOG_MS = 5_000;
const MAX_WAITING = 5_000;
/** Limits the memory of each query that waits. */
const MAX_WAITING_BYTES = 512;
/** New queries wait while a server drains, and musl gives up after 5 s. */
const DRAIN_MS = 1_000;

/** Limits the external names of a container. */
export type Gate = {
  /** A name that is not forwarded gets NXDOMAIN. After REFUSED, musl would not try its other search domains. */
  judge(name: string, clientPort: number): Extract<DnsOutcome, "forwarded" | "not_found" | "denied">;
  /** Called before the client gets an answer. False: it gets SERVFAIL instead. */
  admit(name: string, clientPort: number, answer: Buffer): boolean;
};

/** How external names are resolved. */
export type Outside = {
  readonly forwarder: Forwarder;
  /** Forward even if all networks of the container are internal. True when the container has its own resolvers. */
  readonly always: boolean;
  /** Forward names without a dot too. False with `ndots`: the client then tries again with its search domains. */
  readonly singleLabels: boolean;
  readonly gate?: Gate;
};

/**
 * answered: from the zones, forwarded: by another resolver, not_found: no such name here, and not forwarded, failed: no
 * resolver has answered, refused: the query is invalid, denied: by a network policy.
 */
export const DNS_OUTCOMES = ["answered", "forwarded", "not_found", "failed", "refused", "denied"] as const;
export type DnsOutcome = (typeof DNS_OUTCOMES)[number];

export type DnsServerOptions = {
  readonly udpFd: number;
  readonly tcpFd: number;
  /** A raw socket for the answers over UDP, if `udpFd` may not be bound to the port that clients ask. */
  readonly rawFd?: number;
  /** Queries may have piled up in the sockets, because they are those of an earlier server. */
  readonly hasBacklog?: boolean;
  readonly zone: Zone;
  readonly outside: Outside;
  readonly random: Random;
  /** Called for each query that gets an answer. */
  readonly onAnswer?: (outcome: DnsOutcome) => void;
  /** Called if a name does not exist, or if no resolver has answered. */
  readonly onUnresolved?: (name: string, clientPort: number) => void;
  /** Called with each answer of another resolver, before the client gets it. */
  readonly onForwarded?: (name: string, answer: Buffer) => void;
};

/** `isRepeatable`: the same query gets the same answer until the zone changes, and only has to be counted. */
type Reply = (answer: Buffer, udpLimit: number, isRepeatable?: boolean) => void;

const FAILURES: ReadonlySet<number> = new Set([RCODE.NXDOMAIN, RCODE.SERVFAIL]);

/** See the top of this file. */
export class DnsServer {
  readonly #outside: Outside;
  readonly #random: Random;
  readonly #onAnswer: (outcome: DnsOutcome) => void;
  readonly #onUnresolved: (name: string, clientPort: number) => void;
  readonly #onForwarded: DnsServerOptions["onForwarded"];
  readonly #udp: UdpListener;
  readonly #tcp: TcpListener;
  readonly #backlogUntilMs: number;
  /** Each function forwards a query of the backlog. */
  readonly #waiting: (() => void)[] = [];
  #zone: Zone;
  #recent: RecentAnswers | undefined;
  #onIdle: (() => void) | undefined;
  #forwarded = 0;
  #closed = false;

  private constructor(options: DnsServerOptions) {
    this.#outside = options.outside;
    this.#random = options.random;
    this.#onAnswer = options.onAnswer ?? (() => {});
    this.#onUnresolved = options.onUnresolved ?? (() => {});
    this.#onForwarded = options.onForwarded;
    this.#zone = options.zone;
    this.#backlogUntilMs = options.hasBacklog ? performance.now() + BACKLOG_MS : 0;
    this.#udp = new UdpListener(options.udpFd, options.rawFd, (bytes, length, client) =>
      this.#serveUdp(bytes, length, client),
    );
    this.#tcp = new TcpListener(options.tcpFd, (socket) => this.#serveTcp(socket));
  }

  /** Resolves when the server is ready on both sockets. */
  static async start(options: DnsServerOptions): Promise<DnsServer> {
    return new DnsServer(options);
  }

  /** Uses `zone` from the next query on. */
  update(zone: Zone): void {
    this.#zone = zone;
    this.#recent = undefined;
  }

  /**
   * Leaves new queries and connections in the sockets, for the next server. Resolves when the others are answered and closed, or
   * after `DRAIN_MS`.
   */
  async drain(): Promise<void> {
    this.#udp.stopReading();
    this.#tcp.stopAccepting();
    const { promise, resolve: done } = Promise.withResolvers<void>();
    const timer = setTimeout(done, DRAIN_MS);
    this.#onIdle = done;
    this.#notifyIfIdle();
    await promise;
    clearTimeout(timer);
  }

  /** Resolves when both sockets are closed. Queries in flight are not answered. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#waiting.length = 0;
    this.#udp.close();
    this.#tcp.close();
  }

  #notifyIfIdle(): void {
    if (this.#forwarded + this.#waiting.length === 0 && this.#tcp.isIdle) this.#onIdle?.();
  }

  #serveUdp(bytes: Buffer, length: number, sender: UdpClient): void {
    const recent = this.#recent?.find(bytes, length);
    if (recent !== undefined) {
      this.#udp.send(recent, sender);
      this.#onAnswer("answered");
      return;
    }
    const client = Buffer.from(sender);
    const message = Buffer.from(bytes.subarray(0, length));
    this.#answer(message, portOf(client), (whole, limit, isRepeatable) => {
      const answer = fitted(whole, limit);
      this.#udp.send(answer, client);
      if (isRepeatable) (this.#recent ??= new RecentAnswers(this.#zone)).store(message, answer);
    });
  }

  #serveTcp(socket: TcpSocket): void {
    let received: Buffer = Buffer.alloc(0);
    let inFlight = 0;
    // Stop reading queries while the client does not read its answers.
    const isFull = () => inFlight >= TCP_QUERIES_IN_FLIGHT || socket.writableNeedDrain;
    const serve = () => {
      while (!isFull() && received.length >= 2) {
        const end = 2 + received.readUInt16BE(0);
        if (received.length < end) break;
        const message = received.subarray(2, end);
        received = received.subarray(end);
        inFlight++;
        let later = false;
        const known = this.#answer(message, socket.remotePort ?? 0, (answer) => {
          inFlight--;
          if (socket.writable) socket.write(framed(fitted(answer, TCP_BYTES)));
          if (later) serve();
        });
        later = true;
        if (!known) socket.destroy();
      }
      if (isFull()) socket.pause();
      else socket.resume();
    };
    socket.setTimeout(TCP_IDLE_MS, () => socket.destroy());
    socket.on("data", (chunk: Buffer) => {
      received = received.length === 0 ? chunk : Buffer.concat([received, chunk]);
      serve();
    });
    socket.on("drain", serve);
    socket.on("error", () => socket.destroy());
    socket.on("close", () => this.#notifyIfIdle());
  }

  /**
   * Calls `reply` immediately for names of ours and later for forwarded ones. False: the message is no query and gets
   * no answer.
   */
  #answer(message: Buffer, clientPort: number, reply: Reply): boolean {
    const parsed = parseQuery(message);
    if (parsed.kind === "ignore") return false;
    if (parsed.kind === "refuse") {
      this.#onAnswer("refused");
      reply(parsed.response, parsed.response.length);
      return true;
    }
    const { query } = parsed;
    const send = (answer: Buffer, isRepeatable = false): void => {
      // Clients ask for the IPv6 address too, which is the same lookup.
      if (FAILURES.has(responseCode(answer)) && query.type !== "AAAA") this.#onUnresolved(query.name, clientPort);
      reply(answer, query.udpBytes, isRepeatable);
    };
    const verdict = resolve(this.#zone, query.name, query.type, this.#random);
    if (verdict.kind === "unknown" && this.#isForwarded(query)) {
      const outcome = this.#outside.gate?.judge(query.name, clientPort) ?? "forwarded";
      if (outcome === "forwarded") this.#forward(query, clientPort, send, this.#mayWait(message));
      else {
        this.#onAnswer(outcome);
        const answer = response(query, RCODE.NXDOMAIN, { own: true });
        if (outcome === "denied") reply(answer, query.udpBytes);
        else send(answer);
      }
      return true;
    }
    const rcode = verdict.kind === "nxdomain" || verdict.kind === "unknown" ? RCODE.NXDOMAIN : RCODE.NOERROR;
    const records = verdict.kind === "records" ? verdict : {};
    this.#onAnswer(rcode === RCODE.NXDOMAIN ? "not_found" : "answered");
    // Several records are shuffled for each query.
    const isRepeatable = verdict.kind === "nodata" || (verdict.kind === "records" && verdict.answers.length === 1);
    send(response(query, rcode, { ...records, own: true }), isRepeatable);
    return true;
  }

  #isForwarded({ name }: Query): boolean {
    const { always, singleLabels } = this.#outside;
    return (
      (always || this.#zone.networks.some((n) => !n.internal)) && (singleLabels || name === "" || name.includes("."))
    );
  }

  /**
   * Whether a query can be forwarded. All containers share the forwarder, so each may have at most as many queries in flight as there
   * is room left. N busy containers therefore always leave a share of 1/(N + 1) free (Choudhury and Hahne, "Dynamic
   * queue length thresholds").
   */
  #hasRoom(): boolean {
    return this.#forwarded < Math.min(MAX_FORWARDED, this.#outside.forwarder.room);
  }

  #mayWait(message: Buffer): boolean {
    const fits = this.#waiting.length < MAX_WAITING && message.length <= MAX_WAITING_BYTES;
    return fits && performance.now() < this.#backlogUntilMs;
  }

  #forward(query: Query, clientPort: number, reply: (answer: Buffer) => void, mayWait = false): void {
    if (this.#hasRoom()) this.#askForwarder(query, clientPort, reply);
    else if (mayWait) {
      if (this.#waiting.push(() => this.#forward(query, clientPort, reply)) === 1) void this.#forwardWaiting();
    } else {
      this.#onAnswer("failed");
      reply(response(query, RCODE.SERVFAIL));
    }
  }

  /** Runs while queries wait. Those that still find no room after `BACKLOG_MS` fail. */
  async #forwardWaiting(): Promise<void> {
    while (this.#waiting.length > 0) {
      if (this.#hasRoom() || performance.now() >= this.#backlogUntilMs) this.#waiting.shift()!();
      else await this.#outside.forwarder.nextAnswer();
    }
  }

  #askForwarder(query: Query, clientPort: number, reply: (answer: Buffer) => void): void {
    this.#forwarded++;
    void this.#outside.forwarder.ask(query).then((received) => {
      this.#forwarded--;
      if (this.#closed) return;
      const isAdmitted = this.#outside.gate?.admit(query.name, clientPort, received) ?? true;
      const answer = isAdmitted ? received : response(query, RCODE.SERVFAIL);
      this.#onAnswer(responseCode(answer) === RCODE.SERVFAIL ? "failed" : "forwarded");
      this.#onForwarded?.(query.name, answer);
      reply(answer);
      this.#notifyIfIdle();
    });
  }
}
