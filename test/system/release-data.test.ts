/**
 * Data stored by Quorate 0.3.1 passes `quorate verify` before and after an upgrade, and statistics count every span
 * (rule S5 in docs/protocol.md).
 */
import { execFile } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { supportedFormatLevels, firstReleaseByFormatLevel } from '../../src/raft/format-level.ts';
import { runCli } from '../cli/run-quorate.ts';
import { TestCluster } from '../support/cluster.ts';
import { OtlpWorkload, createSmallExport } from '../support/otlp-workload.ts';
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { encodeAttribute } from '../support/shop-model.ts';

/** More than the 1,024 series that a block tracks by name. */
const nameCount = 3_000;

function createWideExport(random: SeededRandom, startMs: number): Buffer {
  const start = BigInt(startMs) * 1_000_000n;
  const spans = Array.from({ length: nameCount }, (_, name) =>
    messageField(2, [
      ...[bytesField(1, random.bytes(16)), bytesField(2, random.bytes(8)), bytesField(5, `report ${name}`)],
      ...[fixed64Field(7, start), fixed64Field(8, start + 1_000_000n)],
      encodeAttribute(9, 'noise', random.bytes(60).toString('base64')),
    ]),
  );
  return messageField(1, [messageField(1, [encodeAttribute(1, 'service.name', 'reports')]), messageField(2, spans)]);
}

interface ServicesResponse {
  readonly series: readonly { readonly name: string; readonly calls: readonly number[] }[];
  /** The time from which blocks are summarized, or null if all are. */
  readonly summarisedFrom: number | null;
}

/**
 * Counts a service's calls in the hour around `aroundMs`. Returns undefined if the request fails or the node has not
 * summarized all blocks.
 */
async function countCalls({ url }: QuorateClient, service: string, aroundMs: number): Promise<number | undefined> {
  const time = `from=${aroundMs - 1_800_000}&to=${aroundMs + 1_800_000}`;
  const response = await fetch(`${url}/api/v1/services?${time}`).catch(() => undefined);
  if (response?.status !== 200) return undefined;
  const { series, summarisedFrom } = (await response.json()) as ServicesResponse;
  const calls = series.find(({ name }) => name === service)?.calls ?? [];
  return summarisedFrom === null ? calls.reduce((sum, count) => sum + count, 0) : undefined;
}

test('a 0.3.1 data directory verifies before and after the upgrade, even with more span names than a block tracks', async () => {
  const { program, remove } = unpackRelease('0.3.1');
  onTestFinished(remove);
  const cluster = await TestCluster.start({ nodes: 1, program });
  onTestFinished(() => cluster.stop());
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const random = new SeededRandom(31);
  const startMs = Date.now();
  const workload = new OtlpWorkload({ seed: 31, batches: 10, spansPerBatch: 512, startMs });
  const send = async (body: Uint8Array): Promise<void> =>
    void (await eventually('an ack', async () => (await client.export(Buffer.from(body))).outcome === 'ok'));
  for (let index = 0; index < 30; index += 1) await send(workload.body(index));
  await send(createWideExport(random, startMs));
  const verify = async (): Promise<void> => {
    expect(await node.stop()).toBe('exit code 0');
    expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0, stderr: '' });
  };
  await verify();

  node.program = currentProgramPath;
  await node.start();
  await send(createWideExport(random, startMs));
  await eventually(
    'all spans are counted',
    async () => (await countCalls(client, 'reports', startMs)) === 2 * nameCount,
  );
  await verify();

  // Version 0.3.1 must now reject the directory, because it may contain entries in a newer format.
  await expect(promisify(execFile)(program, ['verify', '--data', node.data])).rejects.toThrow(
    `(format level ${supportedFormatLevels.newest}): start Quorate ${firstReleaseByFormatLevel[supportedFormatLevels.newest]} or newer`,
  );
});

test('counts stay complete while a 0.3.1 cluster is upgraded under load and its format level is raised', async () => {
  const { program, remove } = unpackRelease('0.3.1');
  onTestFinished(remove);
  const cluster = await TestCluster.start({ program });
  onTestFinished(() => cluster.stop());
  const random = new SeededRandom(32);
  // The start time of the spans that `createSmallExport` creates.
  const startMs = 1_750_000_000_000;
  let [acked, sent, isDone] = [0, 0, false];
  const writing = (async () => {
    while (!isDone) {
      sent += 1;
      const { outcome } = await random.pick(cluster.clients).export(createSmallExport(random, { spans: 1 }).body);
      if (outcome === 'ok') acked += 1;
      await delay(30);
    }
  })();
  const countsAllAcked = async (client: QuorateClient): Promise<boolean> => {
    const before = acked;
    const counted = await countCalls(client, 'small', startMs);
    return counted !== undefined && counted >= before;
  };
  for (const node of cluster.nodes) {
    await eventually('more acks', async () => acked > 50);
    expect(await node.stop()).toBe('exit code 0');
    node.program = currentProgramPath;
    await node.start();
    await eventually(`${node.id} counts all`, () => countsAllAcked(cluster.client(node.id)));
  }
  const isLevelRaised = async (): Promise<boolean> => {
    const states = await Promise.all(cluster.clients.map((client) => client.fetchClusterView()));
    return states.every(
      (state) => (state as { formatLevel?: number } | undefined)?.formatLevel === supportedFormatLevels.newest,
    );
  };
  for (let polls = 0; polls < 20 || !(await isLevelRaised()); polls += 1)
    for (const client of cluster.clients)
      expect(await countsAllAcked(client), `${client.id}, poll ${polls}`).toBe(true);
  isDone = true;
  await writing;
  for (const client of cluster.clients) {
    const counted = await countCalls(client, 'small', startMs);
    expect(counted).toBeGreaterThanOrEqual(acked);
    expect(counted).toBeLessThanOrEqual(sent);
  }
});
