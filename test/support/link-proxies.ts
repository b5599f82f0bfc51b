/**
 * A TCP proxy on every directed link of a cluster, for symmetric and asymmetric partitions. The link n1 -> n2 carries
 * the bytes that n1 sends to n2. Like a real partition, a cut is silent: no connection is closed or refused. Data is
 * held back and delivered when the link heals, as TCP would retransmit it.
 *
 * The proxies can also add latency. They do not model packet loss, limited bandwidth or TCP's congestion window.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';

/**
 * What a cut of n1 -> n2 blocks:
 *
 * - `bytes`: all traffic from n1 to n2, including replies on connections that n2 opened, like one-way packet loss.
 * - `calls`: only the connections that n1 opens, like an egress firewall. Connections that n2 opens keep working.
 */
export type CutKind = 'bytes' | 'calls';

/** The one-way delay of each chunk varies uniformly by up to this fraction. */
export const jitterFraction = 0.2;

/** Forwards one direction of one connection. Chunks stay in order, whatever their delays. */
class Forwarder {
  readonly #source: Socket;
  readonly #destination: Socket;
  readonly #isCut: () => boolean;
  /** Chunks in transit, oldest first. */
  readonly #delayedChunks: { readonly bytes: Buffer; readonly dueMs: number }[] = [];
  #hasSourceClosed = false;

  constructor(from: Socket, to: Socket, isCut: () => boolean, oneWayMs: number) {
    this.#source = from;
    this.#destination = to;
    this.#isCut = isCut;
    from.on('data', (bytes: Buffer) => {
      const delayMs = oneWayMs * (1 + jitterFraction * (2 * Math.random() - 1));
      if (this.#delayedChunks.push({ bytes, dueMs: performance.now() + delayMs }) === 1) this.#deliverDueChunks();
    });
    to.on('drain', () => this.update());
    from.on('close', () => {
      this.#hasSourceClosed = true;
      this.update();
    });
    this.update();
  }

  #deliverDueChunks(): void {
    for (let [chunk] = this.#delayedChunks; chunk !== undefined; [chunk] = this.#delayedChunks) {
      const remainingMs = chunk.dueMs - performance.now();
      // Timers have a resolution of one millisecond, so round to the nearest.
      if (remainingMs >= 0.5) {
        setTimeout(() => this.#deliverDueChunks(), Math.round(remainingMs));
        return;
      }
      this.#delayedChunks.shift();
      if (!this.#destination.write(chunk.bytes)) this.#source.pause();
    }
    if (this.#hasSourceClosed) this.update();
  }

  /** Pauses or resumes forwarding to match the state of the link. A cut also holds back the end of the connection. */
  update(): void {
    if (this.#isCut()) this.#source.pause();
    else if (this.#hasSourceClosed) {
      if (this.#delayedChunks.length === 0) this.#destination.end(() => this.#destination.destroy());
    } else if (!this.#destination.writableNeedDrain) this.#source.resume();
  }
}

interface Link {
  readonly server: Server;
  readonly sockets: Set<Socket>;
  readonly forwarders: Set<Forwarder>;
  /** Connections whose handshake was blocked by a cut. */
  readonly blockedSockets: Set<Socket>;
}

const host = '127.0.0.1';
const formatLinkName = (from: string, to: string): string => `${from} -> ${to}`;

export class LinkProxies {
  /** Keyed by `caller -> callee`. */
  readonly #links = new Map<string, Link>();
  #cuts: { readonly from: string; readonly to: string; readonly kind: CutKind }[] = [];
  readonly #roundTripMs: number;
  #forwardedBytes = 0;

  /** `roundTripMs` is the mean latency to add to every link. */
  constructor({ roundTripMs = 0 }: { readonly roundTripMs?: number } = {}) {
    this.#roundTripMs = roundTripMs;
  }

  /** The total number of bytes that have entered the links. */
  get forwardedBytes(): number {
    return this.#forwardedBytes;
  }

  /** The names of all links. */
  get names(): readonly string[] {
    return [...this.#links.keys()];
  }

  /**
   * Starts a proxy for the connections from `from` to `to`, which listens at `address`. Returns the proxy's address.
   */
  async open(from: string, to: string, address: string): Promise<string> {
    const port = Number(address.slice(address.lastIndexOf(':') + 1));
    const server = createServer({ noDelay: true, pauseOnConnect: true });
    const link: Link = { server, sockets: new Set(), forwarders: new Set(), blockedSockets: new Set() };
    server.on('connection', (caller) => {
      // A TCP handshake needs both directions.
      if (this.#isBlocked(from, to, from) || this.#isBlocked(from, to, to)) trackSocket(link.blockedSockets, caller);
      else this.#connect(link, { from, to }, caller, connect({ host, port, noDelay: true }));
    });
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen({ host, port: 0 }, resolve);
    });
    this.#links.set(formatLinkName(from, to), link);
    const proxyAddress = server.address();
    if (proxyAddress === null || typeof proxyAddress === 'string') throw new Error('the proxy is not listening');
    return `${host}:${proxyAddress.port}`;
  }

  #connect(link: Link, { from, to }: { from: string; to: string }, caller: Socket, callee: Socket): void {
    for (const socket of [caller, callee]) {
      trackSocket(link.sockets, socket);
      socket.on('data', ({ length }: Buffer) => (this.#forwardedBytes += length));
    }
    const oneWayMs = this.#roundTripMs / 2;
    const forward = new Forwarder(caller, callee, () => this.#isBlocked(from, to, from), oneWayMs);
    const backward = new Forwarder(callee, caller, () => this.#isBlocked(from, to, to), oneWayMs);
    for (const forwarder of [forward, backward]) link.forwarders.add(forwarder);
    let openSocketCount = 2;
    const onClose = (): void => {
      openSocketCount -= 1;
      if (openSocketCount === 0) for (const forwarder of [forward, backward]) link.forwarders.delete(forwarder);
    };
    caller.on('close', onClose);
    callee.on('close', onClose);
  }

  /** Blocks traffic from `from` to `to` until `heal` is called. */
  cut(from: string, to: string, kind: CutKind): void {
    if (!this.#links.has(formatLinkName(from, to))) throw new Error(`there is no link ${formatLinkName(from, to)}`);
    this.#cuts.push({ from, to, kind });
    this.#updateForwarders();
  }

  heal(): void {
    this.#cuts = [];
    for (const { blockedSockets } of this.#links.values()) for (const caller of blockedSockets) caller.destroy();
    this.#updateForwarders();
  }

  close(): void {
    for (const { server, sockets, blockedSockets } of this.#links.values()) {
      server.close();
      for (const socket of [...sockets, ...blockedSockets]) socket.destroy();
    }
  }

  /** Whether the bytes from `sender` are blocked on connections from `caller` to `callee`. */
  #isBlocked(caller: string, callee: string, sender: string): boolean {
    return this.#cuts.some(({ from, to, kind }) =>
      kind === 'calls'
        ? caller === from && callee === to && sender === from
        : sender === from && (sender === caller ? callee : caller) === to,
    );
  }

  #updateForwarders(): void {
    for (const { forwarders } of this.#links.values()) for (const forwarder of forwarders) forwarder.update();
  }
}

function trackSocket(sockets: Set<Socket>, socket: Socket): void {
  sockets.add(socket);
  socket.on('error', () => {});
  socket.on('close', () => sockets.delete(socket));
}
