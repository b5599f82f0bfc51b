/** Nodes with `--peer-tls`: who may speak to whom, and what each side is told. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { KeyPair } from '../../../src/cli/commands/auth/certificate-authority.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { CertificateFiles } from '../../../src/platform/real/certificate-files.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { PeerTls, type PeerTlsOptions } from '../../../src/platform/real/peer-tls.ts';
import { RealPipeNetwork } from '../../../src/platform/real/pipe.ts';
import { realRandom } from '../../../src/platform/real/random.ts';
import { formatAddress } from '../../../src/platform/pipe.ts';
import { asNodeId, type NodeId } from '../../../src/raft/types.ts';
import { TcpTransport } from '../../../src/replication/transport/tcp.ts';
import { expiredValidity, TestAuthority, writeCertificates } from '../../support/certificates.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { founded, Party, transportContract, until } from './contract.ts';
import { helloOf, n1, n2, n3 } from './samples.ts';
import { extendTransportTimeouts } from './extend-timeouts.ts';
import { openReal } from './tcp-subjects.ts';

const authority = await TestAuthority.create();
const foreign = await TestAuthority.create();
const directory = mkdtempSync(join(tmpdir(), 'quorate-peer-tls-'));

interface Node extends Party {
  readonly log: readonly string[];
  readonly address: { readonly host: string; readonly port: number };
}
const open: Party[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map(({ transport }) => transport.close()));
});
afterAll(() => rmSync(directory, { recursive: true }));

type TlsSettings = Partial<Omit<PeerTlsOptions, 'certificates'>> & {
  readonly trusted?: string;
  /** `clients`: this node does not look at its own certificate, as the program of an attacker. */
  readonly trusts?: 'peers' | 'clients';
};

/** What a node uses that shows `certificate`; null: it has no TLS. */
async function networkOf(
  id: string,
  certificate: KeyPair | null,
  settings: TlsSettings = {},
): Promise<RealPipeNetwork> {
  const { trusted = authority.certificate, mode = 'require', san = null, trusts = 'peers' } = settings;
  if (certificate === null) return new RealPipeNetwork();
  const path = join(directory, id);
  writeCertificates(path, certificate, trusted);
  const common = { clock: realClock, logger: silentLogger };
  const certificates = await CertificateFiles.open({
    ...common,
    flag: '--peer-tls',
    directory: path,
    trusts,
    node: null,
  });
  return new RealPipeNetwork({ tls: new PeerTls({ certificates, mode, san }) });
}

async function start(
  id: string,
  certificate: KeyPair | null,
  settings: TlsSettings = {},
  logUnknownPeer?: (line: string) => void,
): Promise<Node> {
  const log: string[] = [];
  const transport = new TcpTransport({
    self: asNodeId(id),
    listen: { host: '127.0.0.1', port: 0 },
    network: await networkOf(id, certificate, settings),
    clock: realClock,
    random: realRandom,
    log: (line) => log.push(line),
    ...(logUnknownPeer && { logUnknownPeer }),
  });
  const party = new Party(transport, helloOf(id));
  open.push(party);
  await party.start();
  return Object.assign(party, { log, address: transport.address ?? { host: '', port: 0 } });
}

/** `from` connects to `to`, which does not connect back. */
const lead = (from: Node, to: Node, as: NodeId = to.hello.node): void =>
  from.transport.setPeers(new Map([[as, [formatAddress(to.address)]]]));

const logged = (node: Node, text: string): Promise<unknown> =>
  vi.waitFor(() => expect(node.log.join('\n')).toContain(text), { timeout: hangTimeoutMs });

const handshakeTimeoutTest = 'a connection that never finishes the TLS handshake is closed';
const networks = new Map<NodeId, RealPipeNetwork>();
for (const id of [n1, n2, n3]) networks.set(id, await networkOf(id, await authority.issueNodeCertificate(id)));
beforeEach(({ task }) => {
  if (task.name !== handshakeTimeoutTest) extendTransportTimeouts();
});

transportContract('TLS on the loopback', () => openReal(networks));

test('nodes with certificates of their own speak to one another', async () => {
  // A host is not needed in a certificate: nodes move.
  const [left, right] = [
    await start('n1', await authority.issueNodeCertificate('n1', { names: ['n1'] })),
    await start('n2', await authority.issueNodeCertificate('n2', { names: ['n2'] })),
  ];
  lead(left, right);
  lead(right, left);
  await until(realClock, () => left.up.has(n2) && right.up.has(n1));
  await until(realClock, () => left.transport.send(n2, 'bulk', founded('secret')));
  await until(realClock, () => right.received.length === 1);
});

test('a node with the valid certificate of another node is refused by name', async () => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  const liar = await start('n3', await authority.issueNodeCertificate('n2', { names: ['n2'] }));
  lead(liar, honest);
  const why = 'it says that it is n3, but its certificate is for n2: give each node a certificate with its own id';
  await logged(honest, `this node refused n3: ${why}`);
  await logged(liar, `n1 refused this node: ${why}`);
  expect(liar.events).toContain(`n1 refused (certificate): ${why}`);
  expect(honest.up.size).toBe(0);
});

test('a node that answers in the name of another one is refused, too', async () => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  const liar = await start('n2', await authority.issueNodeCertificate('n3'));
  lead(honest, liar);
  await logged(honest, 'this node refused n2: it says that it is n2, but its certificate is for n3');
  await logged(liar, 'n1 refused this node: it says that it is n2');
  expect(honest.up.size).toBe(0);
});

const wrong: [string, () => Promise<KeyPair>, string][] = [
  [
    'an expired',
    () => authority.issueNodeCertificate('n2', { names: ['n2'], validity: expiredValidity }),
    'it has expired',
  ],
  [
    'a foreign',
    () => foreign.issueNodeCertificate('n2', { names: ['n2'] }),
    'it is not signed by an authority (CA) that this side trusts',
  ],
  [
    "a client's",
    () => authority.issueClientCertificate('n2'),
    'it is made for another purpose (its extended key usage)',
  ],
];
test.each(wrong)('%s certificate is refused, and both sides say why', async (_, make, fault) => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  const trusted = `${foreign.certificate}${authority.certificate}`;
  const other = await start('n2', await make(), { trusted, trusts: 'clients' });
  const why = `the certificate for n2 is refused: ${fault}`;
  lead(other, honest);
  await logged(honest, `this node refused a connection: ${why}`);
  await logged(other, `n1 refused this node: ${why}`);
  lead(honest, other);
  await logged(honest, `this node refused n2: ${why}`);
  await logged(other, `the node n1 refused this node: ${why}`);
  expect(honest.up.size + other.up.size).toBe(0);
});

test('strangers at the port of a node are refused, and the log says why', async () => {
  const node = await start('n1', await authority.issueNodeCertificate('n1'));
  const { port } = node.address;
  const without = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false }).on('error', () => undefined);
  await logged(node, 'this node refused a connection: the program at 127.0.0.1 showed no certificate');
  const web = connect(port, '127.0.0.1').on('error', () => undefined);
  web.write('GET / HTTP/1.1\r\nhost: n1\r\n\r\n');
  await logged(
    node,
    'this node refused a connection: 127.0.0.1 connected without TLS: start that node with --peer-tls',
  );
  const old = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false, maxVersion: 'TLSv1.2' });
  old.on('error', () => undefined);
  await logged(node, 'this node refused a connection: the TLS handshake with 127.0.0.1 failed');
  for (const socket of [without, web, old]) socket.destroy();
});

test(handshakeTimeoutTest, async () => {
  const node = await start('n1', await authority.issueNodeCertificate('n1'));
  const socket = connect(node.address.port, '127.0.0.1').resume();
  socket.write(Buffer.from([0x16, 3, 1, 2, 0, 1]));
  await once(socket, 'close');
});

test('a node without TLS and one that requires it: both say what to do', async () => {
  const [secure, plain] = [await start('n1', await authority.issueNodeCertificate('n1')), await start('n2', null)];
  lead(secure, plain);
  await logged(secure, 'it does not take TLS: start that node with --peer-tls');
  lead(plain, secure);
  await logged(plain, 'without TLS: start that node with --peer-tls');
  expect(secure.up.size + plain.up.size).toBe(0);
});

test('with --peer-tls-mode prefer, nodes with and without TLS speak to one another', async () => {
  const preferring = await start('n1', await authority.issueNodeCertificate('n1'), { mode: 'prefer' });
  const plain = await start('n2', null);
  lead(preferring, plain);
  lead(plain, preferring);
  await until(realClock, () => preferring.up.has(n2) && plain.up.has(n1));
  await logged(preferring, 'connected to n2 without TLS');
  const strict = await start('n3', await authority.issueNodeCertificate('n3'));
  lead(preferring, strict);
  await until(realClock, () => preferring.up.has(asNodeId('n3')));
  expect(preferring.log.at(-1)).toBe('connected to n3');
});

test('names that all nodes have prove nothing', async () => {
  const honest = await start('n1', await authority.issueNodeCertificate('n1'));
  for (const id of ['localhost', '127.0.0.1']) {
    const liar = await start(id, await authority.issueNodeCertificate('n2'));
    lead(liar, honest);
    await logged(honest, `this node refused ${id}: it says that it is ${id}, but its certificate is for n2`);
  }
});

test('with --peer-san, one certificate may serve all nodes', async () => {
  const shared = await authority.issueNodeCertificate('quorate.mesh');
  const san = /^quorate\.mesh$/;
  const [left, right] = [await start('n1', shared, { san }), await start('n2', shared, { san })];
  lead(left, right);
  await until(realClock, () => left.up.has(n2));
});

test('a crowd that says nothing keeps no node out: the oldest gives way', async () => {
  const { address } = await start('n1', await authority.issueNodeCertificate('n1'));
  const crowd = Array.from({ length: limits.strangersMax + 1 }, () => connect(address.port, address.host));
  const [oldest, newest] = [crowd[0], crowd.at(-1)] as [Socket, Socket];
  await once(oldest, 'close');
  expect(newest.closed).toBe(false);
  for (const socket of crowd) socket.destroy();
});

test('what strangers cause in the log is told apart, because they can cause any number of lines', async () => {
  const strangers: string[] = [];
  const node = await start('n1', await authority.issueNodeCertificate('n1'), {}, (line) => strangers.push(line));
  connectTls({ ...node.address, rejectUnauthorized: false }).on('error', () => undefined);
  await expect.poll(() => strangers).toEqual([expect.stringContaining('showed no certificate')]);
  expect(node.log).toEqual([]);
});
