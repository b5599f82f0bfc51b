/**
 * `make demo MODE=ap`: partitions a three-node cluster in AP mode. Both sides accept and serve spans. After the
 * partition heals, every node has every span. The cluster is then switched to CP mode while spans are arriving.
 */
import { styleText } from 'node:util';
import { formatCount } from '../src/common/format.ts';
import { LinkProxies } from '../test/support/link-proxies.ts';
import { waitForLeader, eventually, QuorateClient } from '../test/support/quorate-client.ts';
import { FailoverExporter } from './failover-exporter.ts';
import { Ledger, type Verification } from './ledger.ts';
import { Shop } from './shop.ts';
import { dim, runDemo, printLines, printStep, reportVerification, placeOrders } from './runner.ts';

const partitionSeconds = 3;
/** An address with no listener, so that the nodes can reach one another only through the proxies. */
const unreachableAddress = '127.0.0.1:1';

/** Creates a shop that exports to these nodes. */
function createShop(clients: readonly QuorateClient[]): { shop: Shop; ledger: Ledger; flush: () => Promise<void> } {
  const ledger = new Ledger();
  const urls = clients.map(({ url }) => url);
  const exporter = new FailoverExporter({ urls, firstNode: 0, onAck: (ack) => ledger.recordAck(ack) });
  const shop = new Shop(() => exporter);
  return { shop, ledger, flush: () => shop.flush().then(() => exporter.forceFlush()) };
}

/** Merges one node's results for the traces from both sides of the partition. */
const mergeVerifications = (left: Verification, right: Verification): Verification => ({
  traces: left.traces + right.traces,
  found: left.found + right.found,
  missing: [...left.missing, ...right.missing],
  duplicates: [...left.duplicates, ...right.duplicates],
  unexpected: [...left.unexpected, ...right.unexpected],
});

await runDemo(async (prepare) => {
  printLines(
    '',
    styleText('bold', 'Partition demo: three nodes in ap mode ingest spans while the network is partitioned.'),
    '',
  );
  const links = new LinkProxies();
  const cluster = await prepare({
    environment: { QUORATE_MODE: 'ap' },
    mapPeerAddress: async (from, to, address) => (from === to ? unreachableAddress : links.open(from, to, address)),
  });
  await cluster.startAll();
  const clients = cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  const [n1, n2, n3] = clients as [QuorateClient, QuorateClient, QuorateClient];
  await waitForLeader(clients);
  printStep('3 nodes started', cluster.nodes.map(({ id, http }) => `${id} ${dim(http)}`).join('  '));

  for (const peer of [n1, n2]) {
    links.cut(n3.id, peer.id, 'bytes');
    links.cut(peer.id, n3.id, 'bytes');
  }
  printStep('Partition started', 'n3 is cut off from n1 and n2', 'red');
  const sides = [createShop([n1, n2]), createShop([n3])] as const;
  await Promise.all(sides.map(({ shop, ledger }) => placeOrders(shop, ledger, partitionSeconds)));
  await Promise.all(sides.map(({ flush }) => flush()));
  const [majority, minority] = sides.map(({ ledger }) => ledger) as [Ledger, Ledger];
  printStep(
    'Traffic continues',
    `${formatCount(majority.spansAcked)} spans acknowledged by n1 and n2, ${formatCount(minority.spansAcked)} by n3 alone`,
  );
  let discrepancies = 0;
  discrepancies += reportVerification('n1', await majority.verify(n1, 'stale'), majority);
  discrepancies += reportVerification('n3', await minority.verify(n3, 'stale'), minority);
  // The API reports a member's unreplicated spans as `uncopied`.
  const unreplicated = (await n3.fetchClusterView())?.members.find(({ id }) => id === n3.id)?.uncopied;
  if (!unreplicated) throw new Error('n3 did not report its unreplicated spans');
  printStep('At risk', `${formatCount(unreplicated.spans)} spans exist only on the disk of n3`);

  const healedMs = performance.now();
  links.heal();
  await eventually('all spans to be replicated', async () => {
    const statuses = await Promise.all(clients.map((client) => client.fetchClusterView()));
    return statuses.every((view) => view?.members.every(({ uncopied }) => uncopied?.blocks === 0));
  });
  printStep(
    'Partition healed',
    `all spans were replicated after ${((performance.now() - healedMs) / 1_000).toFixed(1)} s`,
  );
  for (const client of clients) {
    const [left, right] = [await majority.verify(client, 'stale'), await minority.verify(client, 'stale')];
    discrepancies += reportVerification(client.id, mergeVerifications(left, right), {
      spansAcked: majority.spansAcked + minority.spansAcked,
    });
  }

  const { shop, ledger, flush } = createShop(clients);
  const ordering = placeOrders(shop, ledger, 2);
  const switched = await n2.sendAdminRequest('POST', '/api/v1/cluster/mode', { mode: 'cp' });
  if (switched.status !== 200) throw new Error(`failed to switch the mode: ${JSON.stringify(switched.json)}`);
  printStep('Switched to cp mode', 'traffic continues, and a majority now stores each span before it is acknowledged');
  await ordering;
  await flush();
  await eventually('every node to switch modes', async () => (await n1.fetchClusterView())?.unsettled.length === 0);
  for (const client of clients) discrepancies += reportVerification(client.id, await ledger.verify(client), ledger);
  for (const client of clients) client.close();
  return discrepancies;
});
