/** Measures other kinds of load in a short phase each: formats, batch sizes, concurrency, receiving nodes. */
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { type Phase, runPhase } from '../harness/phases.ts';
import { closedLoop, type LoadShape, peakLoad, spansPerBatch } from '../load/load-messages.ts';

const connectionsMany = 256;
const readers = { lookupsInFlight: 3, lookupPauseMs: 50 } as const;

interface Cell {
  readonly name: string;
  readonly batch?: number;
  readonly order: LoadShape;
}

interface Through {
  readonly name: string;
  readonly through: readonly number[];
}

/** Which nodes take the load. `places` lists the leader first. */
function parts([leader = 0, ...followers]: readonly number[]): Through[] {
  return [
    { name: 'through the leader alone', through: [leader] },
    { name: 'through a follower alone', through: followers.slice(0, 1) },
    ...(followers.length > 2 ? [{ name: 'through three nodes', through: [leader, ...followers.slice(0, 2)] }] : []),
  ];
}

function cells(places: readonly number[]): Cell[] {
  const lookups = { ...readers, lookupPauseMs: 0 };
  return [
    ...[1, 2, 4, 16, 32, 64].map((inFlight) => ({ name: `${inFlight} in flight`, order: closedLoop(inFlight) })),
    ...parts(places).map(({ name, through: nodeIndexes }) => ({ name, order: { ...peakLoad, nodeIndexes } })),
    ...(['grpc', 'gzip', 'json'] as const).map((format) => ({ name: `as ${format}`, order: { ...peakLoad, format } })),
    { name: 'with lookups', order: { ...peakLoad, ...readers } },
    { name: 'lookups alone', order: lookups },
    ...parts(places).map(({ name, through }) => ({ name: `lookups ${name}`, order: { ...lookups, through } })),
    ...[1, 10, 100, 8_192].map((batch) => ({ name: spans(batch), batch, order: peakLoad })),
    { name: `${connectionsMany} connections, ${spans(1)}`, batch: 1, order: closedLoop(connectionsMany) },
  ];
}

const spans = (batch: number): string => `${batch.toLocaleString('en')} ${batch === 1 ? 'span' : 'spans'} an export`;

export async function measureMatrix(quorate: QuorateUnderTest, seconds: number): Promise<Phase[]> {
  const { leader } = await quorate.getLeader();
  const { nodes } = quorate.cluster;
  const at = nodes.findIndex(({ id }) => id === leader);
  const places = nodes.map((_, n) => (at + n) % nodes.length);
  const phases: Phase[] = [];
  let batchNow: number | undefined;
  for (const { name, batch = spansPerBatch, order } of cells(places)) {
    if (batch !== batchNow) await quorate.setBatchSize(batch);
    batchNow = batch;
    phases.push(await runPhase({ name }, quorate, { seconds, ...order }));
  }
  return phases;
}
