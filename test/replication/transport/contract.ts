/**
 * The contract tests that every `Transport` must pass (src/replication/transport/transport.ts). Peers have a `control`
 * channel for small messages and a `bulk` channel for entries, and identify themselves with a *hello*. In a rejection,
 * `sentence` is the error message.
 *
 * Cited rules are in docs/protocol.md.
 */
import { describe, expect, it } from 'vitest';
import type { Clock } from '../../../src/platform/clock.ts';
import { crc32 } from '../../../src/platform/digest.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { encodeFormatLevel } from '../../../src/raft/format-level.ts';
import { asIndex, asTerm, type NodeId } from '../../../src/raft/types.ts';
import type {
  Channel,
  Hello,
  PeerMessage,
  PeerRejection,
  Transport,
  TransportHandlers,
} from '../../../src/replication/transport/transport.ts';
import type { TestDriver } from '../../platform/harness.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { chainPayloads, makeHello, n1, n2, n3, makeReport } from './samples.ts';

export interface TransportSubject {
  readonly drive: TestDriver;
  readonly clock: Clock;
  /**
   * Creates an unstarted transport for one boot of `node`, in a network where n1, n2 and n3 have each other's
   * addresses.
   */
  createTransport(node: NodeId): Transport;
}

/** A node that records its transport events and received messages. */
export class TestPeer implements TransportHandlers {
  readonly transport: Transport;
  hello: Hello;
  readonly events: string[] = [];
  readonly connectedPeers = new Map<NodeId, Hello>();
  readonly received: { readonly from: Hello; readonly message: PeerMessage }[] = [];
  admit: (hello: Hello) => PeerRejection | null = () => null;

  constructor(transport: Transport, hello: Hello) {
    this.transport = transport;
    this.hello = hello;
  }

  start(): Promise<void> {
    return this.transport.start(() => this.hello, this);
  }

  onUp(hello: Hello): void {
    this.events.push(`up ${hello.node} ${hello.boot}`);
    this.connectedPeers.set(hello.node, hello);
  }

  onDown(node: NodeId): void {
    this.events.push(`down ${node}`);
    this.connectedPeers.delete(node);
  }

  onMessage(from: Hello, message: PeerMessage): void {
    this.received.push({ from, message });
  }

  onRejected(node: NodeId, { code, sentence: message }: PeerRejection): void {
    this.events.push(`${node} refused (${code}): ${message}`);
  }
}

/** Polls until `isDone` returns true, in real or virtual time depending on the clock. */
export async function waitUntil(
  clock: Clock,
  isDone: () => boolean,
  timeoutMs = clock === realClock ? hangTimeoutMs : 20_000,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  while (!isDone()) {
    if (clock.monotonicMs() > deadlineMs) throw new Error(`timed out waiting for: ${isDone.toString()}`);
    await new Promise<void>((resolve) => clock.after(3, resolve));
  }
}

export const sleep = (clock: Clock, delayMs: number): Promise<void> =>
  new Promise((resolve) => clock.after(delayMs, resolve));

/**
 * Formats a message with each byte array reduced to its length and checksum, because a deep comparison of megabytes
 * takes a minute.
 */
const summarizeMessage = (message: PeerMessage): string =>
  JSON.stringify(message, (_, value: unknown) =>
    value instanceof Uint8Array ? `${value.length} bytes, ${crc32(value)}` : value,
  );

/** A small message, which tests tell apart by `clusterId`. On the wire, a bootstrap message has the kind `found`. */
export const makeBootstrapMessage = (clusterId: string): PeerMessage => ({
  kind: 'found',
  founding: { clusterId, voters: [], formatLevel: 1, modeEpoch: 0 },
  admits: null,
});
export const makeForwardMessage = (payload: Uint8Array): PeerMessage => ({ kind: 'forward', term: asTerm(1), payload });

export function testTransportContract(name: string, open: () => TransportSubject): void {
  describe(`Transport: ${name}`, () => {
    interface Fixture extends TransportSubject {
      createPeer(node: NodeId, overrides?: Partial<Hello>): TestPeer;
    }
    const scenario = (title: string, body: (fixture: Fixture) => Promise<void>): void =>
      it(title, async () => {
        const subject = open();
        const peers: TestPeer[] = [];
        const createPeer = (node: NodeId, overrides?: Partial<Hello>): TestPeer => {
          const newPeer = new TestPeer(subject.createTransport(node), makeHello(node, overrides));
          peers.push(newPeer);
          return newPeer;
        };
        await subject.drive(async () => {
          await body({ ...subject, createPeer });
          for (const peer of peers) await peer.transport.close();
        });
      });

    /** Starts two peers, and waits until they are connected on both channels. */
    const connectPair = async (
      { clock, createPeer }: Fixture,
      left: Partial<Hello> = {},
      right: Partial<Hello> = {},
    ): Promise<[TestPeer, TestPeer]> => {
      const pair: [TestPeer, TestPeer] = [createPeer(n1, left), createPeer(n2, right)];
      for (const peer of pair) await peer.start();
      await waitUntil(clock, () => pair[0].connectedPeers.has(n2) && pair[1].connectedPeers.has(n1));
      // A successful send shows that the bulk connection is up.
      await waitUntil(clock, () => pair[0].transport.send(n2, 'bulk', makeBootstrapMessage('probe')));
      await waitUntil(clock, () => pair[1].transport.send(n1, 'bulk', makeBootstrapMessage('probe')));
      await waitUntil(clock, () => pair.every((peer) => peer.received.length === 1));
      for (const peer of pair) peer.received.length = 0;
      return pair;
    };

    scenario('peers exchange hellos', async (fixture) => {
      const [left, right] = await connectPair(
        fixture,
        { hardStateCounter: 3, clusterId: null, founded: false },
        { http: 'http://here' },
      );
      expect(left.connectedPeers.get(n2)).toEqual(right.hello);
      expect(right.connectedPeers.get(n1)).toEqual(left.hello);
      left.transport.send(n2, 'control', makeBootstrapMessage('a'));
      await waitUntil(fixture.clock, () => right.received.length === 1);
      expect(right.received[0]?.from).toEqual(left.hello);
    });

    scenario('drops messages above the format level of the peer (rule B4)', async (fixture) => {
      const [left, right] = await connectPair(
        fixture,
        { formats: { oldest: 1, newest: 2 }, formatLevel: 1 },
        { formats: { oldest: 1, newest: 1 }, formatLevel: 1 },
      );
      const envelope = { from: left.hello.replica, to: right.hello.replica, term: asTerm(3), boot: left.hello.boot };
      const entries = chainPayloads([encodeFormatLevel(2)], undefined, 'format-level');
      const [previousIndex, previousTerm, commit] = [asIndex(0), asTerm(0), asIndex(0)];
      const append = { type: 'append', session: 1, previousIndex, previousTerm, entries, commit } as const;
      const newerMessages: PeerMessage[] = [
        ...entries.map((entry) => ({ kind: 'fetched', entry }) as const),
        { kind: 'raft', message: { ...envelope, ...append } },
      ];
      for (const message of newerMessages) expect(left.transport.send(n2, 'control', message)).toBe(false);
      expect(left.transport.send(n2, 'control', makeBootstrapMessage('a'))).toBe(true);
      await waitUntil(fixture.clock, () => right.received.length === 1);
      // The newer node supports every format level, so no message is dropped in this direction.
      for (const message of newerMessages.slice(0, 1)) expect(right.transport.send(n1, 'control', message)).toBe(true);
      await waitUntil(fixture.clock, () => left.received.length === 1);
    });

    scenario('delivers the messages of a channel intact and in order, in both directions', async (fixture) => {
      const [left, right] = await connectPair(fixture);
      const envelope = { from: left.hello.replica, to: right.hello.replica, term: asTerm(3), boot: left.hello.boot };
      const entries = chainPayloads([
        new Uint8Array(200_000).map((_, n) => n * 13),
        new Uint8Array(),
        new Uint8Array([1]),
      ]);
      const messages: PeerMessage[] = [
        { kind: 'raft', message: { ...envelope, type: 'heartbeat', session: 1, round: 2, commit: asIndex(9) } },
        {
          kind: 'raft',
          message: {
            ...envelope,
            type: 'append',
            session: 1,
            previousIndex: asIndex(0),
            previousTerm: asTerm(0),
            entries,
            commit: asIndex(2),
          },
        },
        makeForwardMessage(new Uint8Array(3_000_000).map((_, n) => n * 7)),
        {
          kind: 'found',
          founding: { clusterId: 'c', voters: [left.hello.replica, right.hello.replica], formatLevel: 1, modeEpoch: 0 },
          admits: right.hello.replica,
        },
        makeReport({ applied: asIndex(2 ** 40) }),
        ...Array.from({ length: 200 }, (_, n) => makeBootstrapMessage(String(n))),
      ];
      for (const message of messages) expect(left.transport.send(n2, 'bulk', message)).toBe(true);
      expect(right.transport.send(n1, 'bulk', makeBootstrapMessage('back'))).toBe(true);
      await waitUntil(fixture.clock, () => right.received.length === messages.length && left.received.length === 1);
      expect(right.received.map(({ message }) => summarizeMessage(message))).toEqual(messages.map(summarizeMessage));
      expect(left.received.map(({ message }) => message)).toEqual([makeBootstrapMessage('back')]);
    });

    scenario('send returns false for a peer that is not connected', async (fixture) => {
      const left = fixture.createPeer(n1);
      await left.start();
      for (const channel of ['control', 'bulk'] satisfies Channel[]) {
        for (const node of [n1, n2]) expect(left.transport.send(node, channel, makeBootstrapMessage('a'))).toBe(false);
      }
    });

    scenario('reports a stopped peer as down, and as up with its new hello after a restart', async (fixture) => {
      const [left, right] = await connectPair(fixture);
      await right.transport.close();
      await waitUntil(fixture.clock, () => !left.connectedPeers.has(n2));
      expect(left.transport.send(n2, 'control', makeBootstrapMessage('a'))).toBe(false);
      const restartedPeer = fixture.createPeer(n2, { boot: makeHello('second-boot').boot });
      await restartedPeer.start();
      await waitUntil(fixture.clock, () => left.connectedPeers.has(n2) && restartedPeer.connectedPeers.has(n1));
      expect(left.events).toEqual([`up n2 ${right.hello.boot}`, 'down n2', `up n2 ${restartedPeer.hello.boot}`]);
      expect(left.transport.send(n2, 'control', makeBootstrapMessage('b'))).toBe(true);
      await waitUntil(fixture.clock, () => restartedPeer.received.length === 1);
    });

    scenario('propagates a changed hello to connected peers', async (fixture) => {
      const [left, right] = await connectPair(fixture, { clusterId: null }, { clusterId: null });
      left.hello = { ...left.hello, clusterId: 'cluster-new' };
      left.transport.onHelloChanged();
      await waitUntil(
        fixture.clock,
        () => right.connectedPeers.get(n1)?.clusterId === 'cluster-new' && left.connectedPeers.has(n2),
      );
      left.transport.send(n2, 'control', makeBootstrapMessage('a'));
      await waitUntil(fixture.clock, () => right.received.length === 1);
      expect(right.received[0]?.from.clusterId).toBe('cluster-new');
    });

    const rejections: [
      title: string,
      left: Partial<Hello>,
      right: Partial<Hello>,
      message: RegExp,
      leftCode: PeerRejection['code'],
      rightCode?: PeerRejection['code'],
    ][] = [
      [
        'another cluster',
        { clusterId: 'cluster-a' },
        { clusterId: 'cluster-b' },
        /belongs to cluster cluster-[ab], but .* to cluster-[ab]/,
        'other-cluster',
      ],
      [
        'the cluster before a recovery',
        { clusterId: 'cluster' },
        { clusterId: 'cluster.1.unique' },
        /recovered or restored on n2 and no longer includes n1/,
        // Only the node that was left out of the recovery receives this code.
        'recovered-without-you',
        'other-cluster',
      ],
      [
        'another protocol version',
        { protocol: 1 },
        { protocol: 2 },
        /incompatible protocol versions \([12] and [12]\): run the same Quorate version/,
        'protocol',
      ],
    ];
    for (const [title, leftHello, rightHello, message, leftCode, rightCode = leftCode] of rejections) {
      scenario(`rejects a node of ${title} with an explanation, and delivers nothing`, async (fixture) => {
        const [left, right] = [fixture.createPeer(n1, leftHello), fixture.createPeer(n2, rightHello)];
        const bystander = fixture.createPeer(n3, { clusterId: null, protocol: leftHello.protocol ?? 1 });
        for (const peer of [left, right, bystander]) await peer.start();
        await waitUntil(fixture.clock, () => left.events.some((event) => event.startsWith('n2 refused')));
        await waitUntil(fixture.clock, () => right.events.some((event) => event.startsWith('n1 refused')));
        expect(left.events.find((event) => event.startsWith(`n2 refused (${leftCode})`))).toMatch(message);
        expect(right.events.find((event) => event.startsWith(`n1 refused (${rightCode})`))).toMatch(message);
        expect(left.transport.send(n2, 'control', makeBootstrapMessage('a'))).toBe(false);
        expect(right.transport.send(n1, 'control', makeBootstrapMessage('a'))).toBe(false);
        expect([left.connectedPeers.has(n2), right.connectedPeers.has(n1)]).toEqual([false, false]);
        await waitUntil(fixture.clock, () => left.connectedPeers.has(n3));
      });
    }

    scenario('a node that is not admitted receives the rejection message of its peer', async (fixture) => {
      const [left, right] = [fixture.createPeer(n1), fixture.createPeer(n2)];
      let isRejecting = true;
      right.admit = (hello) => (isRejecting ? { code: 'stranger', sentence: `${hello.node} is unknown here` } : null);
      for (const peer of [left, right]) await peer.start();
      await waitUntil(fixture.clock, () => left.events.includes('n2 refused (stranger): n1 is unknown here'));
      expect([left.connectedPeers.has(n2), right.connectedPeers.has(n1)]).toEqual([false, false]);
      isRejecting = false;
      await waitUntil(fixture.clock, () => left.connectedPeers.has(n2) && right.connectedPeers.has(n1));
    });

    scenario('large bulk messages do not block the control channel', async (fixture) => {
      const [left, right] = await connectPair(fixture);
      for (let n = 0; n < 8; n++)
        expect(left.transport.send(n2, 'bulk', makeForwardMessage(new Uint8Array(4 << 20)))).toBe(true);
      expect(left.transport.send(n2, 'control', makeBootstrapMessage('quick'))).toBe(true);
      await waitUntil(fixture.clock, () => right.received.length === 9);
      const position = right.received.findIndex(({ message }) => message.kind === 'found');
      expect(position).toBeLessThan(8);
    });

    scenario('send returns false when the queue is full', async (fixture) => {
      const [left, right] = await connectPair(fixture);
      const block = new Uint8Array(8 << 20);
      const accepted = Array.from({ length: 20 }, () => left.transport.send(n2, 'bulk', makeForwardMessage(block)));
      expect(accepted.slice(0, 3)).toEqual([true, true, true]);
      expect(accepted.at(-1)).toBe(false);
      const count = accepted.filter((isAccepted) => isAccepted).length;
      await waitUntil(fixture.clock, () => right.received.length === count);
      expect(left.transport.send(n2, 'bulk', makeForwardMessage(block))).toBe(true);
    });

    scenario('a closed transport sends nothing and calls no handlers', async (fixture) => {
      const [left, right] = await connectPair(fixture);
      const eventCountBefore = left.events.length;
      await left.transport.close();
      right.transport.send(n1, 'control', makeBootstrapMessage('late'));
      await waitUntil(fixture.clock, () => !right.connectedPeers.has(n1));
      await sleep(fixture.clock, 30);
      expect(left.transport.send(n2, 'control', makeBootstrapMessage('a'))).toBe(false);
      expect([left.events.length, left.received.length]).toEqual([eventCountBefore, 0]);
    });
  });
}
