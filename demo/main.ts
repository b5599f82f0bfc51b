/**
 * `make demo`: starts three nodes and sends them the traces of a small shop through the OpenTelemetry SDK. Kills the
 * leader with SIGKILL while spans are arriving, and then looks up every acknowledged span on every node. Exits with 0
 * only if all of them are present.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { styleText } from 'node:util';
import { currentProgramPath } from '../src/cli/dev/local-process.ts';
import { formatCount, pluralize } from '../src/common/format.ts';
import { waitForLeader, eventually, QuorateClient } from '../test/support/quorate-client.ts';
import { type Ack, FailoverExporter } from './failover-exporter.ts';
import { Ledger } from './ledger.ts';
import { type Order, services, Shop } from './shop.ts';
import { dim, ordersPerSecond, runDemo, printLines, printStep, reportVerification, placeOrders } from './runner.ts';

const secondsBeforeKill = 3;
const secondsAfterKill = 4;

await runDemo(async (prepare) => {
  printLines('', styleText('bold', 'Failover demo: three nodes ingest spans while the leader is killed.'), '');
  const cluster = await prepare();
  await cluster.startAll();
  const clients = cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  const leader = await waitForLeader(clients);
  printStep('3 nodes started', cluster.nodes.map(({ id, http }) => `${id} ${dim(http)}`).join('  '));
  printStep(`${leader.id} is the leader`, `elected in term ${leader.term}`);

  const ledger = new Ledger();
  let killedMs = Infinity;
  let failover: { ms: number; nodeId: string } | undefined;
  const onAck = (ack: Ack): void => {
    ledger.recordAck(ack);
    const nodeId = clients[ack.node]?.id ?? '';
    // Count only exports sent after the kill, because an earlier one may already have been committed.
    if (ack.sentMs > killedMs && nodeId !== leader.id) failover ??= { ms: ack.ackedMs - killedMs, nodeId };
  };
  const urls = clients.map(({ url }) => url);
  const exporters: FailoverExporter[] = [];
  // Each service has its own exporter, and they start on different nodes.
  const shop = new Shop(() => {
    const exporter = new FailoverExporter({ urls, firstNode: exporters.length, onAck });
    exporters.push(exporter);
    return exporter;
  });
  printStep('Traffic started', `${services.join(', ')}: ${ordersPerSecond} orders/s, exported to all three nodes`);
  await placeOrders(shop, ledger, secondsBeforeKill);
  printStep(
    `${formatCount(ledger.spansAcked)} spans acked`,
    'each was on at least two disks before it was acknowledged',
  );

  killedMs = performance.now();
  await cluster.node(leader.id).kill('SIGKILL');
  printStep(`kill -9 ${leader.id}`, 'the leader is killed while traffic continues', 'red');
  await placeOrders(shop, ledger, secondsAfterKill);
  await shop.flush();
  await Promise.all(exporters.map((exporter) => exporter.forceFlush()));
  if (failover === undefined)
    throw new Error(
      'No span was acknowledged after the leader was killed. Run the demo again when this machine is less busy.',
    );
  const survivors = clients.filter(({ id }) => id !== leader.id);
  const successor = await waitForLeader(survivors);
  const resendCount = exporters.reduce((total, exporter) => total + exporter.resendCount, 0);
  printStep(
    `${failover.ms.toFixed(0)} ms later`,
    `first acknowledgement after the kill, from ${failover.nodeId}; ${successor.id} is the leader in term ${successor.term}`,
  );
  printStep(
    'Traffic stopped',
    `${formatCount(ledger.spansAcked)} of ${formatCount(ledger.spansSent)} spans acknowledged, ${formatCount(ledger.tracesAcked)} complete traces; ${pluralize(resendCount, 'export')} retried on another node`,
  );
  if (ledger.spansAcked < ledger.spansSent)
    printLines(
      `  ${formatCount(ledger.spansSent - ledger.spansAcked)} spans were not acknowledged, and their exporters received an error.`,
    );

  let discrepancies = 0;
  for (const client of survivors) discrepancies += reportVerification(client.id, await ledger.verify(client), ledger);
  const restartMs = performance.now();
  const restarted = cluster.node(leader.id);
  await restarted.start();
  printStep(
    `${leader.id} restarted`,
    `recovered from its own disk, and ready after ${((performance.now() - restartMs) / 1_000).toFixed(1)} s`,
  );
  const client = clients.find(({ id }) => id === leader.id);
  if (client === undefined) throw new Error(`${leader.id} has no client`);
  await eventually(`${leader.id} to be ready`, async () => client.isReady());
  discrepancies += reportVerification(client.id, await ledger.verify(client), ledger);
  await printTrace(ledger.findFirstAckedAfter(killedMs), restarted.http);
  for (const nodeClient of clients) nodeClient.close();
  await shop.shutdown();
  return discrepancies;
});

/** Prints one trace with `quorate trace get`. */
async function printTrace(order: Order | undefined, url: string): Promise<void> {
  if (order === undefined) return;
  const command = `bin/quorate trace get ${order.traceId} --url ${url}`;
  printLines('', `A trace that was acknowledged after the leader was killed:  ${dim(command)}`, '');
  await once(spawn(currentProgramPath, ['trace', 'get', order.traceId, '--url', url], { stdio: 'inherit' }), 'exit');
}
