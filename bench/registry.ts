/**
 * The sections of `make bench`, in the order in which they run. A section's key is the key of its result in the JSON
 * file, and its `name` is the value of `--only`.
 */
import { smallExportBytes } from '../test/support/small-exports.ts';
import { listDayFailures, renderDay } from './day/day-report.ts';
import { type DaySettings, measureDay } from './day/day.ts';
import { listFleetFailures, renderFleet, renderFleetPart } from './fleet/fleet-report.ts';
import { type FleetSettings, measureFleet } from './fleet/fleet.ts';
import { logProgress } from './harness/command-line.ts';
import type { MachineInfo } from './harness/measure.ts';
import type { RunOptions } from './harness/phases.ts';
import type { SectionContext, SharedClusterContext } from './harness/section-context.ts';
import { measurePacks, type PacksSettings, renderPacks } from './packs/packs.ts';
import { measurePeers, type PeersSettings, renderPeers } from './peers/peers.ts';
import { measureAlerts, renderAlerts } from './sections/alerts.ts';
import { measureArchive, renderArchive, spansPerBlock } from './sections/archive.ts';
import { measureArchiveBacklog, renderArchiveBacklog } from './sections/archive-backlog.ts';
import { measureBesideArchive, renderBesideArchive } from './sections/beside-archive.ts';
import { measureDeletion, renderDeletion } from './sections/deletion.ts';
import { compareWithEtcd } from './sections/etcd-comparison.ts';
import { measureEvents, renderEvents } from './sections/events.ts';
import { measureGateway, renderGateway } from './sections/gateway.ts';
import { measureFailover } from './sections/kill-leaders.ts';
import { measureLatency, renderLatency } from './sections/latency.ts';
import { measureModes, renderModes } from './sections/modes.ts';
import { measureSecurity, renderSecurity } from './sections/security.ts';
import { measureSmallExports, renderSmallExports } from './sections/small-exports.ts';
import { measureSteadyLoad, renderSteadyLoad } from './sections/steady-load.ts';
import { measureTenants, renderTenants } from './sections/tenants.ts';

export interface StandaloneContext extends SectionContext {
  /** The value of `--dir`, in which the fleet, peers and day sections keep their stores for the next run. */
  readonly persistentDirectory: string | undefined;
  readonly packs: PacksSettings;
  readonly peers: PeersSettings;
  readonly day: DaySettings;
  readonly fleet: FleetSettings;
}

interface Workload {
  readonly nodes: number;
  readonly bytesPerSpan: number;
  readonly spansPerBatch: number;
}

export interface Section<Result, Context> {
  readonly name: string;
  measure(context: Context): Promise<Result>;
  /** Absent if the result appears only in the budget table. */
  render?(result: Result): string[];
  /** Whether the benchmark must exit with an error after it has written the report. */
  hasFailed?(result: Result): boolean;
  /** Describes the section's own workload, which heads the report if no other section runs. */
  getWorkload?(result: Result): Partial<Workload> & Pick<Workload, 'bytesPerSpan'>;
}

const defineStandalone = <Result>(section: Section<Result, StandaloneContext>) => section;
const defineShared = <Result>(section: Section<Result, SharedClusterContext>) => section;

/** These sections start their own nodes, and run before the shared cluster starts. */
export const standaloneSections = {
  fleet: defineStandalone({
    name: 'fleet',
    measure: ({ testbed, fleet, spans = 10_000_000, rounds, seconds, persistentDirectory }) =>
      measureFleet(
        fleet,
        { spans, rounds, seconds, persistentDirectory, temporaryDirectory: testbed.directory },
        (part) => logProgress(renderFleetPart(part).join('\n')),
      ),
    render: renderFleet,
    hasFailed: (result) => listFleetFailures(result).length > 0,
    getWorkload: ({ bytesPerSpan }) => ({ nodes: 1, bytesPerSpan }),
  }),
  steady: defineStandalone({
    name: 'steady',
    measure: measureSteadyLoad,
    render: renderSteadyLoad,
    getWorkload: ({ bytesPerSpan, spansPerBatch }) => ({ bytesPerSpan, spansPerBatch }),
  }),
  archive: defineStandalone({
    name: 'archive',
    measure: ({ testbed, spans = 10_000_000 }) => measureArchive(testbed.directory, spans),
    render: renderArchive,
    getWorkload: ({ otlpBytesPerSpan }) => ({ nodes: 0, bytesPerSpan: otlpBytesPerSpan, spansPerBatch: spansPerBlock }),
  }),
  packs: defineStandalone({
    name: 'packs',
    measure: ({ testbed, packs, spans = 1_000_000, ...options }) => measurePacks(testbed, packs, { ...options, spans }),
    render: renderPacks,
    getWorkload: ({ bytesPerSpan }) => ({ bytesPerSpan }),
  }),
  peers: defineStandalone({
    name: 'peers',
    measure: ({ testbed, peers, spans = 1_000_000, rounds, persistentDirectory }) =>
      measurePeers(peers, { spans, rounds, persistentDirectory, temporaryDirectory: testbed.directory }),
    render: renderPeers,
    getWorkload: ({ bytesPerSpan }) => ({ nodes: 1, bytesPerSpan }),
  }),
  day: defineStandalone({
    name: 'day',
    measure: ({ testbed, day, spans = 24_000_000, rounds, persistentDirectory }) =>
      measureDay(day, { spans, rounds, persistentDirectory, temporaryDirectory: testbed.directory }),
    render: renderDay,
    hasFailed: (result) => listDayFailures(result).length > 0,
    getWorkload: ({ bytesPerSpan }) => ({ nodes: 1, bytesPerSpan }),
  }),
  small: defineStandalone({
    name: 'small',
    measure: (context) => measureSmallExports(context, context.peers.programs),
    render: renderSmallExports,
    getWorkload: () => ({ bytesPerSpan: smallExportBytes, spansPerBatch: 1 }),
  }),
  tenants: defineStandalone({
    name: 'tenants',
    measure: ({ testbed, packs, spans = 200_000, ...options }) =>
      measureTenants(testbed, packs.baselineProgram, { ...options, spans }),
    render: renderTenants,
    getWorkload: ({ bytesPerSpan }) => ({ bytesPerSpan }),
  }),
  latency: defineStandalone({
    name: 'latency',
    measure: measureLatency,
    render: renderLatency,
    getWorkload: ({ bytesPerSpan }) => ({ bytesPerSpan }),
  }),
  archiveBacklog: defineStandalone({
    name: 'archive-backlog',
    measure: measureArchiveBacklog,
    render: renderArchiveBacklog,
  }),
  besideArchive: defineStandalone({
    name: 'beside-archive',
    measure: measureBesideArchive,
    render: renderBesideArchive,
  }),
  alerts: defineStandalone({ name: 'alerts', measure: measureAlerts, render: renderAlerts }),
  deletion: defineStandalone({ name: 'deletion', measure: measureDeletion, render: renderDeletion }),
};

/** These sections share one cluster. */
export const sharedSections = {
  load: defineShared({ name: 'load', measure: compareWithEtcd }),
  modes: defineShared({ name: 'modes', measure: measureModes, render: renderModes }),
  lock: defineShared({ name: 'lock', measure: measureSecurity, render: renderSecurity }),
  events: defineShared({ name: 'events', measure: measureEvents, render: renderEvents }),
  gateway: defineShared({ name: 'gateway', measure: measureGateway, render: renderGateway }),
  failover: defineShared({ name: 'failover', measure: measureFailover }),
};

type Sections = typeof standaloneSections & typeof sharedSections;
type SectionEntry = [key: keyof Sections, section: Section<unknown, never>];

export const sections = Object.entries({ ...standaloneSections, ...sharedSections }) as SectionEntry[];

/** Sections that were not selected are absent. */
export type SectionResults = { readonly [Key in keyof Sections]?: Awaited<ReturnType<Sections[Key]['measure']>> };

/** The result of a benchmark run, as written to the JSON file. */
export interface BenchResult extends RunOptions, Workload, SectionResults {
  readonly commit: string;
  readonly startedAt: string;
  readonly machine: MachineInfo;
  /** The version of etcd. */
  readonly etcd?: string | undefined;
}
