/**
 * Runs the transport contract over real and simulated sockets, and tests the failures that are specific to byte
 * streams.
 *
 * A dialer sends a `hello`, and the listener replies with a `welcome` or a rejection. In a rejection, `sentence` is the
 * error message. The code `stranger` means an unknown node, and `disk-went-back` an old copy of a data directory.
 */
import { describe, expect, it } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { formatAddress, type Pipe, type PipeNetwork } from '../../../src/platform/pipe.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { realRandom } from '../../../src/platform/real/random.ts';
import { asNodeId } from '../../../src/raft/types.ts';
import { encodeMessage } from '../../../src/replication/transport/codec.ts';
import { packFields } from '../../../src/replication/transport/frame-header.ts';
import { encodeFrame } from '../../../src/replication/transport/frame.ts';
import { encodeSignal } from '../../../src/replication/transport/handshake.ts';
import {
  makeBootstrapMessage,
  makeForwardMessage,
  TestPeer,
  sleep,
  testTransportContract,
  waitUntil,
} from './contract.ts';
import { TcpTransport } from '../../../src/replication/transport/tcp.ts';
import { chainPayloads, makeHello, n1, n2, n3 } from './samples.ts';
import { extendTransportTimeouts } from './extend-timeouts.ts';
import { createRealSubject, createSimSubject, type SimSubject } from './tcp-subjects.ts';

testTransportContract('TCP on the loopback', () => {
  extendTransportTimeouts();
  return createRealSubject();
});
testTransportContract('TCP on simulated pipes', createSimSubject);

const createPeer = (
  subject: { createTransport: SimSubject['createTransport'] },
  node: string,
  peers?: Parameters<SimSubject['createTransport']>[1],
): TestPeer => new TestPeer(subject.createTransport(asNodeId(node), peers), makeHello(node));

async function connectPair(subject: SimSubject): Promise<[TestPeer, TestPeer]> {
  const both: [TestPeer, TestPeer] = [createPeer(subject, 'n1'), createPeer(subject, 'n2')];
  for (const node of both) await node.start();
  await waitUntil(subject.clock, () => both[0].connectedPeers.has(n2) && both[1].connectedPeers.has(n1));
  await waitUntil(subject.clock, () => both[0].transport.send(n2, 'bulk', makeBootstrapMessage('probe')));
  await waitUntil(subject.clock, () => both[1].received.length === 1);
  both[1].received.length = 0;
  return both;
}

describe('admission', () => {
  const scenario = (title: string, body: (subject: SimSubject) => Promise<void>): void =>
    it(title, () => {
      const subject = createSimSubject();
      return subject.drive(() => body(subject));
    });

  scenario('rejects an unknown node with an explanation, and logs it once', async (subject) => {
    const listener = createPeer(subject, 'n1');
    listener.admit = ({ node }) => (node === 'n9' ? { code: 'stranger', sentence: 'n9 is unknown here' } : null);
    await listener.start();
    const unknownNode = createPeer(subject, 'n9', new Map([[n1, { host: 'n1', port: 4319 }]]));
    await unknownNode.start();
    await waitUntil(subject.clock, () => unknownNode.events.length > 0);
    expect(unknownNode.events[0]).toBe('n1 refused (stranger): n9 is unknown here');
    await sleep(subject.clock, 10_000);
    expect(subject.log.filter((line) => line.startsWith('n1: rejected peer n9'))).toHaveLength(1);
  });

  scenario(
    'a joining node learns the member addresses, and then connects only to its configured peers',
    async (subject) => {
      const listener = createPeer(subject, 'n1');
      listener.hello = { ...listener.hello, members: { [n1]: 'n1:4319' } };
      await listener.start();
      const newcomer = new TestPeer(
        subject.createTransport(asNodeId('n9'), new Map(), { host: 'n1', port: 4319 }),
        makeHello('n9'),
      );
      await newcomer.start();
      await waitUntil(subject.clock, () => newcomer.connectedPeers.has(n1));
      // The listener was not configured with n9, but still reports it as up.
      await waitUntil(subject.clock, () => listener.connectedPeers.has(asNodeId('n9')));
      expect(newcomer.transport.send(n1, 'control', makeBootstrapMessage('c'))).toBe(false);
      const members = Object.entries(newcomer.connectedPeers.get(n1)?.members ?? {});
      newcomer.transport.setPeers(new Map(members.map(([node, address]) => [asNodeId(node), [address]])));
      await waitUntil(subject.clock, () => newcomer.transport.send(n1, 'control', makeBootstrapMessage('c')));
      await waitUntil(subject.clock, () => listener.received.length > 0);
      newcomer.transport.setPeers(new Map());
      await waitUntil(subject.clock, () => newcomer.events.includes('down n1'));
      await waitUntil(subject.clock, () => listener.events.includes('down n9'));
      expect(newcomer.transport.send(n1, 'control', makeBootstrapMessage('c'))).toBe(false);
    },
  );

  scenario('rejects a node that responds at the address of another', async (subject) => {
    const wrongAddresses = new Map([
      [n2, { host: 'n2', port: 4319 }],
      [n3, { host: 'n2', port: 4319 }],
    ]);
    const [left, right] = [createPeer(subject, 'n1', wrongAddresses), createPeer(subject, 'n2')];
    for (const node of [left, right]) await node.start();
    await waitUntil(subject.clock, () => left.connectedPeers.has(n2) && left.events.length > 1);
    expect(left.events).toContain(
      'n3 refused (misdirected): n1 expected n3 at this address but reached n2: check the addresses in --cluster',
    );
    expect(left.connectedPeers.has(n3)).toBe(false);
  });

  scenario('reports a node of another cluster at the old address of a peer as misdirected', async (subject) => {
    const peers = new Map([[n2, { host: 'n9', port: 4319 }]]);
    const [left, other] = [createPeer(subject, 'n1', peers), createPeer(subject, 'n9', new Map())];
    other.hello = { ...other.hello, clusterId: 'cluster-b' };
    for (const node of [left, other]) await node.start();
    await waitUntil(subject.clock, () => left.events.length > 0);
    expect(left.events[0]).toMatch(/^n2 refused \(misdirected\): n1 expected n2 at this address but reached n9/);
  });

  scenario('reports a rejection by a peer, even if another node has its old address', async (subject) => {
    const [left, right, third] = [
      createPeer(subject, 'n1'),
      createPeer(subject, 'n2', new Map()),
      createPeer(subject, 'n3'),
    ];
    left.transport.setPeers(new Map([[n2, ['n3:4319', 'n2:4319']]]));
    right.admit = () => ({ code: 'disk-went-back', sentence: 'n1 is an old copy' });
    for (const node of [left, right, third]) await node.start();
    await waitUntil(subject.clock, () => left.events.some((event) => event.startsWith('n2 refused')));
    expect(left.events).toContain('n2 refused (disk-went-back): n1 is an old copy');
  });

  scenario(
    'rejects a node of another cluster as other-cluster, even if it also duplicates a node ID',
    async (subject) => {
      const [listener] = await connectPair(subject);
      listener.admit = ({ clusterId }) =>
        clusterId === listener.hello.clusterId ? null : { code: 'other-cluster', sentence: 'another cluster' };
      const listen = { host: 'elsewhere', port: 4319 };
      const network = subject.pipes.createInterface('elsewhere', subject.processes.get(n1) ?? throwNoProcess());
      const { clock } = subject;
      const transport = new TcpTransport({ self: n2, listen, network, clock, random: realRandom });
      transport.setPeers(new Map([[n1, ['n1:4319']]]));
      const overrides = { clusterId: 'cluster-b', boot: makeHello('later').boot, peer: 'elsewhere:4319' };
      const duplicate = new TestPeer(transport, makeHello('n2', overrides));
      await duplicate.start();
      await waitUntil(clock, () => duplicate.events.length > 0);
      expect(duplicate.events[0]).toMatch(/^n1 refused \(other-cluster\)/);
    },
  );

  scenario('detects a connection to itself', async (subject) => {
    const left = createPeer(subject, 'n1', new Map([[n2, { host: 'n1', port: 4319 }]]));
    await left.start();
    await waitUntil(subject.clock, () => left.events.length > 0);
    expect(left.events[0]).toMatch(
      /^n2 refused \(same-name\): n1 connected to itself or to another node with the same ID/,
    );
  });
});

it('listens on all interfaces if its advertised address is not local', async () => {
  const listenAddresses: string[] = [];
  const network: PipeNetwork = {
    listen: async (address) => {
      listenAddresses.push(formatAddress(address));
      if (listenAddresses.length === 1)
        throw Object.assign(new Error('listen EADDRNOTAVAIL'), { code: 'EADDRNOTAVAIL' });
      return { address, close: async () => undefined };
    },
    connect: async () => throwNoProcess(),
  };
  const listen = { host: '203.0.113.5', port: 4319 };
  const transport = new TcpTransport({ self: n1, listen, network, clock: realClock, random: realRandom });
  await new TestPeer(transport, makeHello('n1')).start();
  expect(listenAddresses).toEqual(['203.0.113.5:4319', '[::]:4319']);
  await transport.close();
});

it.each([
  ['failed to resolve host m2', 'Check DNS and /etc/hosts on this machine'],
  ['connect ECONNREFUSED 10.0.0.2:4319', 'Check that n2 is running and reachable'],
])('logs once why a peer is unreachable, with advice: %s', async (reason, advice) => {
  const subject = createSimSubject();
  const log: string[] = [];
  const network: PipeNetwork = {
    listen: async (address) => ({ address, close: async () => undefined }),
    connect: async () => Promise.reject(new Error(reason)),
  };
  const { clock } = subject;
  const listen = { host: 'n1', port: 4319 };
  const record = (line: string): void => void log.push(line);
  const transport = new TcpTransport({ self: n1, listen, network, clock, random: realRandom, log: record });
  transport.setPeers(new Map([[n2, ['m2:4319']]]));
  await subject.drive(async () => {
    await new TestPeer(transport, makeHello('n1')).start();
    await sleep(clock, 10_000);
    await transport.close();
  });
  expect(log).toEqual([`failed to connect to n2 (${reason}); will retry. ${advice}`]);
});

it.each([
  ['stays in the list', ['first:4319', 'n2:4319']],
  ['has left the list', ['first:4319']],
])('retries an address that failed earlier after losing its connection at one that %s', async (_, addresses) => {
  const subject = createSimSubject();
  const { clock } = subject;
  await subject.drive(async () => {
    // n2 does not dial n1, because an inbound connection would make n1 retry every address.
    const [dialer, listener] = [createPeer(subject, 'n1'), createPeer(subject, 'n2', new Map())];
    dialer.transport.setPeers(new Map([[n2, ['first:4319', 'n2:4319']]]));
    for (const node of [listener, dialer]) await node.start();
    await waitUntil(clock, () => dialer.transport.send(n2, 'bulk', makeBootstrapMessage('probe')));
    await waitUntil(clock, () => dialer.connectedPeers.has(n2));

    dialer.transport.setPeers(new Map([[n2, addresses]]));
    await listener.transport.close();
    await waitUntil(clock, () => !dialer.connectedPeers.has(n2));
    const network = subject.pipes.createInterface('first', subject.processes.get(n2) ?? throwNoProcess());
    const listen = { host: 'first', port: 4319 };
    const moved = new TestPeer(
      new TcpTransport({ self: n2, listen, network, clock, random: realRandom }),
      makeHello('n2'),
    );
    await moved.start();
    await sleep(clock, 10_000);
    expect(dialer.connectedPeers.has(n2)).toBe(true);
    expect(dialer.transport.send(n2, 'bulk', makeBootstrapMessage('probe'))).toBe(true);
  });
});

describe('malformed input', () => {
  const hello = encodeSignal({ signal: 'hello', to: n1, channel: 'control', hello: makeHello('n2') });
  const raft = { from: 'n3#aa', to: 'n1#aa', term: 1, boot: 'b' };
  const [entry] = chainPayloads([new Uint8Array(100)]);
  const corrupt = encodeMessage({
    kind: 'raft',
    message: {
      ...raft,
      type: 'append',
      session: 1,
      previousIndex: 0,
      previousTerm: 0,
      entries: [entry],
      commit: 0,
    } as never,
  });
  corrupt[1] = (corrupt[1] ?? new Uint8Array()).map((byte, i) => (i === 150 ? byte ^ 1 : byte));
  const attacks: [string, readonly Uint8Array[], RegExp][] = [
    ['noise', [new Uint8Array(64).fill(0xa5)], /header size must be .*, got 2779096485/],
    ['an HTTP request', [new Uint8Array(Buffer.from('GET / HTTP/1.1\r\nHost: n1\r\n\r\n'))], /header size must be/],
    [
      'a large frame before any hello',
      encodeFrame(packFields({ signal: 'hello' }), [new Uint8Array(8000)]),
      /at most 4096 bytes, got 8\d\d\d/,
    ],
    ['a message before any hello', encodeMessage(makeBootstrapMessage('x')), /message received before the handshake/],
    [
      'a welcome before any hello',
      encodeSignal({ signal: 'welcome', hello: makeHello('n2') }),
      /expected a hello signal, got welcome/,
    ],
    [
      'a name with terminal escape codes',
      encodeSignal({ signal: 'hello', to: n1, channel: 'control', hello: makeHello('\u001b[2Jn2') }),
      /invalid node ID/,
    ],
    ['a second hello', [...hello, ...hello], /unexpected hello signal/],
    [
      'a message with a forged sender',
      [...hello, ...encodeFrame(packFields({ kind: 'raft', message: { ...raft, type: 'vote-reply', granted: true } }))],
      /message from n3#aa received on a connection from n2#aa/,
    ],
    ['a corrupt entry', [...hello, ...corrupt], /invalid entry 1/],
    [
      'an oversized frame',
      [...hello, new Uint8Array([0xff, 0xff, 0xff, 0xff, 0, 0, 0, 4, 0, 0, 0, 0])],
      /at most 33554432 bytes, got 4294967311/,
    ],
    ['a message of an unknown kind', [...hello, ...encodeFrame(packFields({ kind: 'coup' }))], /unknown kind \(coup\)/],
  ];
  it.each(attacks)('closes the connection on %s, and keeps running', async (_, pieces, message) => {
    const subject = createRealSubject();
    const listener = new TestPeer(subject.createTransport(n1), makeHello('n1'));
    await listener.start();
    const address = subject.addresses.get(n1) ?? { host: '', port: 0 };
    const pipe = await subject.network.connect(address, { timeoutMs: limits.connectTimeoutMs });
    let closed = false;
    pipe.onClose = () => (closed = true);
    pipe.write(pieces);
    await waitUntil(subject.clock, () => closed);
    expect(subject.log.at(-1)).toMatch(message);
    expect(listener.received).toEqual([]);
    const peer = new TestPeer(subject.createTransport(n2), makeHello('n2'));
    await peer.start();
    await waitUntil(subject.clock, () => listener.connectedPeers.has(n2) && peer.connectedPeers.has(n1));
    await listener.transport.close();
    await peer.transport.close();
  });

  it('limits connections that send no hello, and evicts the oldest', async () => {
    const subject = createSimSubject();
    await subject.drive(async () => {
      const listener = createPeer(subject, 'n1');
      await listener.start();
      const dialer = subject.pipes.createInterface('n9', subject.processes.get(n1) ?? throwNoProcess());
      const pipes: Pipe[] = [];
      const closed: number[] = [];
      // `pendingHandshakesMax` limits the connections that have not completed the handshake.
      for (let n = 0; n < limits.pendingHandshakesMax + 10; n++) {
        const pipe = await dialer.connect({ host: 'n1', port: 4319 }, { timeoutMs: 1000 });
        pipe.onClose = () => closed.push(n);
        pipes.push(pipe);
      }
      await sleep(subject.clock, 20);
      expect(closed).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
      await waitUntil(subject.clock, () => closed.length === pipes.length, limits.connectTimeoutMs + 1000);
    });
  });
});

describe('network faults', () => {
  const scenario = (title: string, body: (subject: SimSubject) => Promise<void>): void =>
    it.each([1, 2, 3, 4, 5])(`${title} (seed %i)`, (seed) => {
      const subject = createSimSubject(seed);
      return subject.drive(() => body(subject));
    });

  scenario('reports a silent peer as down after three seconds, and as up when it returns', async (subject) => {
    const [left, right] = await connectPair(subject);
    subject.pipes.link('n1', 'n2').cut = true;
    subject.pipes.link('n2', 'n1').cut = true;
    const startMs = subject.clock.monotonicMs();
    await waitUntil(subject.clock, () => !left.connectedPeers.has(n2) && !right.connectedPeers.has(n1));
    const elapsedMs = subject.clock.monotonicMs() - startMs;
    expect(elapsedMs).toBeGreaterThan(limits.controlSilenceMs - limits.pingMs);
    expect(elapsedMs).toBeLessThan(limits.controlSilenceMs + 2 * limits.pingMs);
    await sleep(subject.clock, 5000);
    subject.pipes.heal();
    await waitUntil(
      subject.clock,
      () => left.connectedPeers.has(n2) && right.connectedPeers.has(n1),
      2 * limits.reconnectMsMax + limits.connectTimeoutMs,
    );
    expect(left.transport.send(n2, 'control', makeBootstrapMessage('again'))).toBe(true);
    await waitUntil(subject.clock, () => right.received.some(({ message }) => message.kind === 'found'));
  });

  scenario('detects a power failure by timeout, and reconnects after the reboot', async (subject) => {
    const [left, right] = await connectPair(subject);
    subject.processes.get(n2)?.kill();
    subject.pipes.crash('n2', subject.processes.get(n2) ?? throwNoProcess(), 'power');
    await waitUntil(subject.clock, () => !left.connectedPeers.has(n2), limits.controlSilenceMs + 2 * limits.pingMs);
    const restarted = new TestPeer(subject.createTransport(n2), makeHello('n2', { boot: makeHello('later').boot }));
    await restarted.start();
    await waitUntil(
      subject.clock,
      () => left.connectedPeers.get(n2)?.boot === restarted.hello.boot && restarted.connectedPeers.has(n1),
    );
    expect(right.events).toEqual([`up n1 ${left.hello.boot}`]);
  });

  scenario('detects a restart before the timeout by its new boot ID', async (subject) => {
    const [left] = await connectPair(subject);
    subject.processes.get(n2)?.kill();
    subject.pipes.crash('n2', subject.processes.get(n2) ?? throwNoProcess(), 'power');
    const restarted = new TestPeer(subject.createTransport(n2), makeHello('n2', { boot: makeHello('later').boot }));
    await restarted.start();
    await waitUntil(subject.clock, () => left.connectedPeers.get(n2)?.boot === restarted.hello.boot, 1000);
    expect(left.events.slice(1)).toEqual(['down n2', `up n2 ${restarted.hello.boot}`]);
  });

  scenario('a stuck bulk connection does not affect the control channel, and recovers', async (subject) => {
    const [left, right] = await connectPair(subject);
    subject.pipes.link('n1', 'n2').stuckAboveBytes = 1000;
    const block = new Uint8Array(8 << 20);
    expect(left.transport.send(n2, 'bulk', makeForwardMessage(block))).toBe(true);
    for (let n = 0; n < 100; n++) {
      expect(left.transport.send(n2, 'control', makeBootstrapMessage(String(n)))).toBe(true);
      left.transport.send(n2, 'bulk', makeForwardMessage(block));
      await sleep(subject.clock, 50);
    }
    expect(left.transport.send(n2, 'bulk', makeForwardMessage(block))).toBe(false);
    expect(right.received.map(({ message }) => message.kind)).not.toContain('forward');
    expect(right.received.length).toBeGreaterThan(95);
    await sleep(subject.clock, limits.bulkSilenceMs);
    expect(left.events).toEqual([`up n2 ${right.hello.boot}`]);
    subject.pipes.heal();
    right.received.length = 0;
    await waitUntil(subject.clock, () => left.transport.send(n2, 'bulk', makeForwardMessage(block)));
    await waitUntil(subject.clock, () => right.received.some(({ message }) => message.kind === 'forward'));
  });

  scenario('does not log a deliberate reconnect as a failure', async (subject) => {
    const [left] = await connectPair(subject);
    left.transport.onHelloChanged();
    await waitUntil(subject.clock, () => left.events.length === 3);
    expect(subject.log.filter((line) => /^n1: (lost|failed) .* n2\b/.test(line))).toEqual([]);
  });

  scenario('does not mistake its own process pause for a peer timeout', async (subject) => {
    const [left] = await connectPair(subject);
    subject.processes.get(n1)?.pauseFor(10_000);
    await sleep(subject.clock, 15_000);
    expect(subject.log.filter((line) => line.includes('no data received'))).toEqual([
      'n2: lost connection to n1: no data received for 3000 ms',
    ]);
    expect(left.connectedPeers.has(n2)).toBe(true);
  });

  scenario('backs off from a node that is down, and reconnects promptly when it returns', async (subject) => {
    const left = createPeer(subject, 'n1');
    await left.start();
    await sleep(subject.clock, 60_000);
    const eventsBefore = subject.scheduler.eventCount;
    await sleep(subject.clock, 60_000);
    // Two peers with two channels each, at least a second between attempts, and a few events per attempt.
    expect(subject.scheduler.eventCount - eventsBefore).toBeLessThan(1500);
    const right = createPeer(subject, 'n2');
    await right.start();
    await waitUntil(subject.clock, () => left.connectedPeers.has(n2) && right.connectedPeers.has(n1), 500);
  });
});

function throwNoProcess(): never {
  throw new Error('no such process');
}
