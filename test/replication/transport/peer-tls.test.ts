/** Peer authentication with `--peer-tls`: which connections are accepted, and what each side logs. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import type { CertificateWithKey } from '../../../src/cli/commands/auth/certificate-authority.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { formatAddress } from '../../../src/platform/pipe.ts';
import { CertificateFiles } from '../../../src/platform/real/certificate-files.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { PeerTls, type PeerTlsOptions } from '../../../src/platform/real/peer-tls.ts';
import { RealPipeNetwork } from '../../../src/platform/real/pipe.ts';
import { realRandom } from '../../../src/platform/real/random.ts';
import { asNodeId, type NodeId } from '../../../src/raft/types.ts';
import { TcpTransport } from '../../../src/replication/transport/tcp.ts';
import { expiredValidity, TestAuthority, writeCertificates } from '../../support/certificates.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { makeBootstrapMessage, TestPeer, testTransportContract, waitUntil } from './contract.ts';
import { extendTransportTimeouts } from './extend-timeouts.ts';
import { makeHello, n1, n2, n3 } from './samples.ts';
import { createRealSubject } from './tcp-subjects.ts';

const authority = await TestAuthority.create();
const foreignAuthority = await TestAuthority.create();
const directory = mkdtempSync(join(tmpdir(), 'quorate-peer-tls-'));

interface TlsNode extends TestPeer {
  readonly log: readonly string[];
  readonly address: { readonly host: string; readonly port: number };
}
const openPeers: TestPeer[] = [];
afterEach(async () => {
  await Promise.all(openPeers.splice(0).map(({ transport }) => transport.close()));
});
afterAll(() => rmSync(directory, { recursive: true }));

type TlsSettings = Partial<Omit<PeerTlsOptions, 'certificateFiles'>> & {
  /** The contents of the node's `ca.crt`. */
  readonly trusted?: string;
  /** With `clients`, the node does not validate its own certificate, so it can present an invalid one. */
  readonly trusts?: 'peers' | 'clients';
};

/** Creates a network that presents `certificate`, or one without TLS if it is null. */
async function createNetwork(
  id: string,
  certificate: CertificateWithKey | null,
  settings: TlsSettings = {},
): Promise<RealPipeNetwork> {
  const { trusted = authority.certificate, mode = 'require', san = null, trusts: trustMode = 'peers' } = settings;
  if (certificate === null) return new RealPipeNetwork();
  const path = join(directory, id);
  writeCertificates(path, certificate, trusted);
  const common = { clock: realClock, logger: silentLogger };
  const certificateFiles = await CertificateFiles.open({
    ...common,
    flag: '--peer-tls',
    directory: path,
    trustMode,
    node: null,
  });
  return new RealPipeNetwork({ tls: new PeerTls({ certificateFiles, mode, san }) });
}

async function start(
  id: string,
  certificate: CertificateWithKey | null,
  settings: TlsSettings = {},
  logUnknownPeer?: (line: string) => void,
): Promise<TlsNode> {
  const log: string[] = [];
  const transport = new TcpTransport({
    self: asNodeId(id),
    listen: { host: '127.0.0.1', port: 0 },
    network: await createNetwork(id, certificate, settings),
    clock: realClock,
    random: realRandom,
    log: (line) => log.push(line),
    ...(logUnknownPeer && { logUnknownPeer }),
  });
  const peer = new TestPeer(transport, makeHello(id));
  openPeers.push(peer);
  await peer.start();
  return Object.assign(peer, { log, address: transport.address ?? { host: '', port: 0 } });
}

/** Makes `from` dial `to`, which does not dial back. */
const dial = (from: TlsNode, to: TlsNode, expectedId: NodeId = to.hello.node): void =>
  from.transport.setPeers(new Map([[expectedId, [formatAddress(to.address)]]]));

const waitForLog = (node: TlsNode, text: string): Promise<unknown> =>
  vi.waitFor(() => expect(node.log.join('\n')).toContain(text), { timeout: hangTimeoutMs });

const handshakeTimeoutTest = 'a connection that never finishes the TLS handshake is closed';
const lateCloseTest = 'a handshake that the peer abandons late is reported as a timeout, not as a TLS mismatch';
const networks = new Map<NodeId, RealPipeNetwork>();
for (const id of [n1, n2, n3]) networks.set(id, await createNetwork(id, await authority.issueNodeCertificate(id)));
beforeEach(({ task }) => {
  if (task.name !== handshakeTimeoutTest && task.name !== lateCloseTest) extendTransportTimeouts();
});

testTransportContract('TLS on the loopback', () => createRealSubject(networks));

test('nodes with their own certificates can communicate', async () => {
  // A certificate needs no host name, because nodes can move.
  const [left, right] = [
    await start('n1', await authority.issueNodeCertificate('n1', { names: ['n1'] })),
    await start('n2', await authority.issueNodeCertificate('n2', { names: ['n2'] })),
  ];
  dial(left, right);
  dial(right, left);
  await waitUntil(realClock, () => left.connectedPeers.has(n2) && right.connectedPeers.has(n1));
  await waitUntil(realClock, () => left.transport.send(n2, 'bulk', makeBootstrapMessage('secret')));
  await waitUntil(realClock, () => right.received.length === 1);
});

test('rejects a dialer that presents the valid certificate of another node', async () => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  const impostor = await start('n3', await authority.issueNodeCertificate('n2', { names: ['n2'] }));
  dial(impostor, honest);
  const reason =
    'the peer claims to be n3, but its certificate is for n2: issue each node a certificate for its own ID';
  await waitForLog(honest, `rejected peer n3: ${reason}`);
  await waitForLog(impostor, `rejected by n1: ${reason}`);
  expect(impostor.events).toContain(`n1 refused (certificate): ${reason}`);
  expect(honest.connectedPeers.size).toBe(0);
});

test('rejects a listener that presents the valid certificate of another node', async () => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  const impostor = await start('n2', await authority.issueNodeCertificate('n3'));
  dial(honest, impostor);
  await waitForLog(honest, 'rejected peer n2: the peer claims to be n2, but its certificate is for n3');
  await waitForLog(impostor, 'rejected by n1: the peer claims to be n2');
  expect(honest.connectedPeers.size).toBe(0);
});

const invalidCertificates: [string, () => Promise<CertificateWithKey>, string][] = [
  [
    'an expired',
    () => authority.issueNodeCertificate('n2', { names: ['n2'], validity: expiredValidity }),
    'it has expired',
  ],
  [
    'an untrusted',
    () => foreignAuthority.issueNodeCertificate('n2', { names: ['n2'] }),
    'it is not signed by a trusted CA',
  ],
  ['a client', () => authority.issueClientCertificate('n2'), 'its extended key usage does not allow this purpose'],
];
test.each(invalidCertificates)('rejects %s certificate, and both sides log the reason', async (_, make, problem) => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  const trusted = `${foreignAuthority.certificate}${authority.certificate}`;
  const other = await start('n2', await make(), { trusted, trusts: 'clients' });
  const reason = `the certificate for n2 was rejected: ${problem}`;
  dial(other, honest);
  await waitForLog(honest, `rejected peer connection: ${reason}`);
  await waitForLog(other, `rejected by n1: ${reason}`);
  dial(honest, other);
  await waitForLog(honest, `rejected peer n2: ${reason}`);
  await waitForLog(other, `rejected by n1: ${reason}`);
  expect(honest.connectedPeers.size + other.connectedPeers.size).toBe(0);
});

test('rejects and logs clients without a certificate, without TLS, or with TLS 1.2', async () => {
  const node = await start('n1', await authority.issueNodeCertificate('n1'));
  const { port } = node.address;
  const noCertificate = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false }).on('error', () => undefined);
  await waitForLog(node, 'rejected peer connection: the peer at 127.0.0.1 did not present a certificate');
  const plainHttp = connect(port, '127.0.0.1').on('error', () => undefined);
  plainHttp.write('GET / HTTP/1.1\r\nhost: n1\r\n\r\n');
  await waitForLog(node, 'rejected peer connection: 127.0.0.1 connected without TLS: start that node with --peer-tls');
  const oldTls = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false, maxVersion: 'TLSv1.2' });
  oldTls.on('error', () => undefined);
  await waitForLog(node, 'rejected peer connection: TLS handshake with 127.0.0.1 failed');
  for (const socket of [noCertificate, plainHttp, oldTls]) socket.destroy();
});

test(handshakeTimeoutTest, async () => {
  const node = await start('n1', await authority.issueNodeCertificate('n1'));
  const socket = connect(node.address.port, '127.0.0.1').resume();
  socket.write(Buffer.from([0x16, 3, 1, 2, 0, 1]));
  await once(socket, 'close');
});

test(lateCloseTest, async () => {
  // This is how a listener behaves whose large packets are lost.
  const server = createServer((socket) => {
    socket.on('error', () => undefined).resume();
    setTimeout(() => socket.destroy(), 0.75 * limits.connectTimeoutMs);
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const node = await start('n1', await authority.issueNodeCertificate('n1'));
  node.transport.setPeers(new Map([[n2, [`127.0.0.1:${(server.address() as AddressInfo).port}`]]]));
  await waitForLog(node, 'TLS handshake timed out');
  expect(node.log.join('\n')).toContain('MTU');
  expect(node.log.join('\n')).not.toContain('--peer-tls');
});

test('a plaintext node and one that requires TLS both log how to fix the mismatch', async () => {
  const [secure, plain] = [await start('n1', await authority.issueNodeCertificate('n1')), await start('n2', null)];
  dial(secure, plain);
  await waitForLog(secure, 'it has stopped, or was started without --peer-tls');
  dial(plain, secure);
  await waitForLog(plain, 'without TLS: start that node with --peer-tls');
  expect(secure.connectedPeers.size + plain.connectedPeers.size).toBe(0);
});

test('with --peer-tls-mode prefer, nodes with and without TLS can communicate', async () => {
  const preferring = await start('n1', await authority.issueNodeCertificate('n1'), { mode: 'prefer' });
  const plain = await start('n2', null);
  dial(preferring, plain);
  dial(plain, preferring);
  await waitUntil(realClock, () => preferring.connectedPeers.has(n2) && plain.connectedPeers.has(n1));
  await waitForLog(preferring, 'connected to n2 without TLS');
  const strict = await start('n3', await authority.issueNodeCertificate('n3'));
  dial(preferring, strict);
  await waitUntil(realClock, () => preferring.connectedPeers.has(asNodeId('n3')));
  expect(preferring.log.at(-1)).toBe('connected to n3');
});

test('rejects the node IDs localhost and 127.0.0.1, although every certificate has those names', async () => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  for (const id of ['localhost', '127.0.0.1']) {
    const impostor = await start(id, await authority.issueNodeCertificate('n2'));
    dial(impostor, honest);
    await waitForLog(honest, `rejected peer ${id}: the peer claims to be ${id}, but its certificate is for n2`);
  }
});

test('with --peer-san, all nodes can share one certificate', async () => {
  const shared = await authority.issueNodeCertificate('quorate.mesh');
  const san = /^quorate\.mesh$/;
  const [left, right] = [await start('n1', shared, { san }), await start('n2', shared, { san })];
  dial(left, right);
  await waitUntil(realClock, () => left.connectedPeers.has(n2));
});

test('evicts the oldest idle connection, so that idle clients cannot lock out a node', async () => {
  const { address } = await start('n1', await authority.issueNodeCertificate('n1'));
  // `pendingHandshakesMax` limits the connections that have not completed the handshake.
  const idleSockets = Array.from({ length: limits.pendingHandshakesMax + 1 }, () =>
    connect(address.port, address.host),
  );
  const [oldest, newest] = [idleSockets[0], idleSockets.at(-1)] as [Socket, Socket];
  await once(oldest, 'close');
  expect(newest.closed).toBe(false);
  for (const socket of idleSockets) socket.destroy();
});

test('logs unknown peers separately, because they can cause unlimited log lines', async () => {
  const unknownPeerLog: string[] = [];
  const node = await start('n1', await authority.issueNodeCertificate('n1'), {}, (line) => unknownPeerLog.push(line));
  connectTls({ ...node.address, rejectUnauthorized: false }).on('error', () => undefined);
  await expect.poll(() => unknownPeerLog).toEqual([expect.stringContaining('did not present a certificate')]);
  expect(node.log).toEqual([]);
});
