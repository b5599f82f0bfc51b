/** The real TCP transport over simulated streams: handshakes, frames, pings and reconnection run as in production. */
import type { NodeId } from '../../src/raft/types.ts';
import { TcpTransport } from '../../src/replication/transport/tcp.ts';
import type { Transport } from '../../src/replication/transport/transport.ts';
import { type CutKind, type NetworkFaults, noFaults, type SimLinks } from './links.ts';
import { SimClock, type ClockSkew } from './platform/clock.ts';
import type { CrashKind } from './platform/disk-io.ts';
import { SimPipeNetwork, Wire } from './platform/pipe.ts';
import type { SimProcess } from './platform/process.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimScheduler } from './platform/scheduler.ts';

const port = 4319;
/**
 * On a link that blocks large messages, larger writes are stuck. A heartbeat is smaller than this, and an entry is
 * larger.
 */
const stuckAboveBytes = 420;

export class TcpLinks implements SimLinks {
  readonly #pipes: SimPipeNetwork;
  readonly #members: readonly NodeId[];
  readonly #getSkew: (node: NodeId) => ClockSkew;

  constructor(options: {
    scheduler: SimScheduler;
    random: SimRandom;
    members: readonly NodeId[];
    getSkew: (node: NodeId) => ClockSkew;
  }) {
    this.#pipes = new SimPipeNetwork(options.scheduler, options.random);
    this.#members = options.members;
    this.#getSkew = options.getSkew;
    this.setFaults({});
  }

  createTransport(node: NodeId, process: SimProcess, random: SimRandom, join: NodeId | null): Transport {
    return new TcpTransport({
      self: node,
      ...(join === null ? {} : { join: { host: join, port } }),
      listen: { host: node, port },
      network: this.#pipes.createInterface(node, process),
      clock: new SimClock(process, this.#getSkew(node)),
      random,
    });
  }

  /** Streams carry no channel label, so bulk traffic is recognized by its size. */
  cut(from: NodeId, to: NodeId, kind: CutKind = 'all'): void {
    const link = this.#pipes.link(from, to);
    if (kind === 'all' || kind === 'control') link.cut = true;
    else link.stuckAboveBytes = stuckAboveBytes;
  }

  heal(): void {
    this.#pipes.heal();
  }

  /** Streams never lose or duplicate data, so only the delay, the bandwidth and the bit flips apply. */
  setFaults(faults: Partial<NetworkFaults>): void {
    const { maxDelayMs, garblePpm, bytesPerMs } = { ...noFaults, ...faults };
    for (const from of this.#members) {
      for (const to of this.#members) {
        Object.assign(this.#pipes.link(from, to), { delayMs: [0, maxDelayMs], garblePpm, wire: new Wire(bytesPerMs) });
      }
    }
  }

  onCrash(node: NodeId, process: SimProcess, kind: CrashKind): void {
    this.#pipes.crash(node, process, kind);
  }
}
