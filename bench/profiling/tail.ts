/**
 * `make tail`: explains tail latency. Sends exports at a steady rate and, for each episode of slow acks, prints what
 * every node was doing: event-loop delays, garbage collections, synced writes and LevelDB file operations. An episode
 * is a group of slow acks that are close together in time.
 */
import { mkdirSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { parsePositiveInteger, logProgress } from '../harness/command-line.ts';
import { sumBy } from '../harness/statistics.ts';
import { Testbed } from '../harness/testbed.ts';
import { formatFigure, formatTable } from '../harness/table.ts';
import { type Ack, openLoop, spansPerBatch } from '../load/load-messages.ts';
import { stallCauses, directoryVariable, type StallEvent } from './stall-recorder.ts';

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '20' },
    rate: { type: 'string', default: '31' },
    'late-ms': { type: 'string', default: '25' },
    top: { type: 'string', default: '10' },
    dir: { type: 'string', default: tmpdir() },
    help: { type: 'boolean', default: false },
  },
});
if (values.help) {
  console.log(`make tail RATE=31, or node bench/profiling/tail.ts with:
  --rate 31        the offered load in MB/s of OTLP data, sent round-robin to all three nodes
  --seconds 20     the duration of the load
  --late-ms 25     the latency above which an ack counts as slow
  --top 10         the number of episodes of slow acks to show, longest first
  --dir DIR        the directory for the data (default: the temp directory)`);
  process.exit(0);
}

const seconds = parsePositiveInteger(values, 'seconds');
const slowThresholdMs = parsePositiveInteger(values, 'late-ms');
const maxRows = parsePositiveInteger(values, 'top');
const warmUpSeconds = 5;
/** Slow acks belong to one episode if their exports were scheduled at most this far apart. */
const maxEpisodeGapMs = 60;
/** Shorter events cannot explain a slow ack. */
const minEventMs = 8;
const recorderFlushWaitMs = 1_500;

interface Episode {
  readonly startMs: number;
  endMs: number;
  lastScheduledMs: number;
  ackCount: number;
  longestMs: number;
}

await Testbed.run({ parentDirectory: values.dir, nodeCount: 3 }, analyzeTailLatency);

async function analyzeTailLatency(testbed: Testbed): Promise<void> {
  const directory = join(testbed.directory, 'tail');
  mkdirSync(directory);
  const quorate = await testbed.startQuorate({
    NODE_OPTIONS: `--import ${pathToFileURL(join(import.meta.dirname, 'stall-recorder.ts')).href}`,
    [directoryVariable]: directory,
  });
  await quorate.setBatchSize(spansPerBatch);
  const spec = { ...openLoop(parsePositiveInteger(values, 'rate') * 1e6), recordAcks: true };
  logProgress('warm-up');
  await quorate.runLoad({ ...spec, seconds: warmUpSeconds });
  logProgress(`${values.rate} MB/s for ${seconds} s`);
  const { ack, acks, errors } = await quorate.runLoad({ ...spec, seconds });
  const { leader } = await quorate.getLeader();
  await delay(recorderFlushWaitMs);
  const nodes = quorate.servers.map(({ id }) => ({ id, events: readEvents(join(directory, `${id}.jsonl`)) }));

  const episodes = groupIntoEpisodes(acks).toSorted((a, b) => b.longestMs - a.longestMs);
  const slowAckCount = sumBy(episodes, ({ ackCount }) => ackCount);
  const startMs = Math.min(...acks.map(({ dueMs }) => dueMs));
  console.log(
    `${ack.count} acks: p50 ${formatFigure(ack.p50)} ms, p99 ${formatFigure(ack.p99)}, max ${formatFigure(ack.max)}; ` +
      `${slowAckCount} took longer than ${slowThresholdMs} ms, in ${episodes.length} episodes; leader ${leader}; errors ${JSON.stringify(errors)}\n`,
  );
  const header = [
    'start, ms',
    'slow acks',
    'max latency, ms',
    ...nodes.map(({ id }) => `${id}: longest event per type, ms`),
  ];
  const rows = episodes
    .slice(0, maxRows)
    .map((episode) => [
      formatFigure(episode.startMs - startMs),
      String(episode.ackCount),
      formatFigure(episode.longestMs),
      ...nodes.map(({ events }) => formatLongestEvents(findOverlappingEvents(episode, events))),
    ]);
  console.log(`${formatTable(header, rows).join('\n')}\n`);
  const causeRows = Object.entries(stallCauses).map(([cause, description]) => {
    const affectedNodeCounts = episodes.map(
      (episode) =>
        nodes.filter(({ events }) => findOverlappingEvents(episode, events).some((event) => event.cause === cause))
          .length,
    );
    return [
      description,
      ...[1, 2, 3].map((count) => String(affectedNodeCounts.filter((affected) => affected === count).length)),
    ];
  });
  console.log(formatTable(['episodes with this event', 'on 1 node', 'on 2 nodes', 'on 3 nodes'], causeRows).join('\n'));
}

function readEvents(path: string): StallEvent[] {
  return readFileSync(path, 'utf8')
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as StallEvent);
}

function groupIntoEpisodes(acks: readonly Ack[]): Episode[] {
  const episodes: Episode[] = [];
  for (const { dueMs, atMs } of acks.toSorted((a, b) => a.dueMs - b.dueMs)) {
    const latencyMs = atMs - dueMs;
    if (latencyMs <= slowThresholdMs) continue;
    let episode = episodes.at(-1);
    if (episode === undefined || dueMs - episode.lastScheduledMs > maxEpisodeGapMs) {
      episode = { startMs: dueMs, endMs: atMs, lastScheduledMs: dueMs, ackCount: 0, longestMs: 0 };
      episodes.push(episode);
    }
    episode.endMs = Math.max(episode.endMs, atMs);
    episode.lastScheduledMs = dueMs;
    episode.ackCount += 1;
    episode.longestMs = Math.max(episode.longestMs, latencyMs);
  }
  return episodes;
}

/**
 * Returns the events that overlap an episode and lasted long enough to matter. File operations and index flushes are
 * included regardless of duration, because they indicate background work.
 */
function findOverlappingEvents({ startMs, endMs }: Episode, events: readonly StallEvent[]): StallEvent[] {
  return events.filter(
    ({ cause, atMs, forMs }) =>
      atMs + forMs >= startMs - minEventMs &&
      atMs <= endMs &&
      (cause === 'table' || cause === 'flush' || forMs >= minEventMs),
  );
}

function formatLongestEvents(events: readonly StallEvent[]): string {
  const longest = new Map<string, StallEvent>();
  for (const event of events)
    if (event.forMs >= (longest.get(event.cause)?.forMs ?? 0)) longest.set(event.cause, event);
  const parts = [...longest.values()].map(({ cause, forMs, waitedMs }) => {
    if (cause === 'table') return 'table';
    return `${cause} ${formatFigure(forMs)}${waitedMs === undefined ? '' : ` (${formatFigure(waitedMs)} waiting for a CPU)`}`;
  });
  return parts.join(', ');
}
