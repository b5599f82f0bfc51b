/**
 * The format of a data fixture: a tar file with what a release stored, and a manifest of the answers that it must give.
 * Recorded fixtures never change, so a new field of the manifest must be optional. README.md describes the contents.
 */
import { deepStrictEqual } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { tenantHeader } from '../../src/common/tenants.ts';
import { hourMs } from '../../src/common/units.ts';
import type { NodeEnvironment } from '../support/cluster.ts';
import { addRawSpans, type RawSpans } from '../support/raw-spans.ts';

export const fixtureDirectory = join(import.meta.dirname, 'fixtures');
export const fixtureSuffix = '.tar.zst';
export const manifestName = 'manifest.json';

/** All recorded spans start within an hour of this time. */
export const fixtureStartMs = Date.UTC(2025, 5, 15, 12);
export const fixtureRange = {
  from: new Date(fixtureStartMs).toISOString(),
  to: new Date(fixtureStartMs + hourMs).toISOString(),
};

/** `stored`: in a Raft log or a local log. `archived`: only in the archive. */
export type TraceState = 'stored' | 'archived' | 'expired' | 'deleted';

export interface ExpectedTrace {
  /** The trace's role in the recording, such as `held`. */
  readonly label: string;
  readonly traceId: string;
  readonly tenant: string;
  readonly state: TraceState;
  readonly spanCount: number;
  /** The result of `digestSpans`. */
  readonly digest: string;
  /** Each has the form `log-WORD`. */
  readonly logBodies: readonly string[];
}

export interface FixtureManifest {
  readonly nodeIds: readonly string[];
  /** The nodes' settings. Paths are relative to the fixture. */
  readonly settings: NodeEnvironment;
  readonly traces: readonly ExpectedTrace[];
  readonly heldTraceIds: readonly string[];
  /** The IDs of the traces that each query finds in the default tenant. */
  readonly searches: Readonly<Record<string, readonly string[]>>;
  /** The number of calls that the statistics count for some services. */
  readonly callsByService: Readonly<Record<string, number>>;
}

export const listFixtures = (): string[] =>
  readdirSync(fixtureDirectory).map((name) => name.slice(0, -fixtureSuffix.length));

export function unpackFixture(name: string, directory: string): FixtureManifest {
  const input = zstdDecompressSync(readFileSync(join(fixtureDirectory, name + fixtureSuffix)));
  execFileSync('tar', ['-x', '-f', '-', '-C', directory], { input });
  return JSON.parse(readFileSync(join(directory, manifestName), 'utf8')) as FixtureManifest;
}

const pathSettings = new Set(['QUORATE_ARCHIVE', 'QUORATE_REDACT_KEY_FILE', 'QUORATE_ALERT_RULES']);

/** Makes the paths in the settings absolute. */
export const resolveSettings = (settings: NodeEnvironment, directory: string): NodeEnvironment =>
  Object.fromEntries(
    Object.entries(settings).map(([name, value]) => [name, pathSettings.has(name) ? join(directory, value) : value]),
  );

export const toTenantHeaders = (tenant: string): Record<string, string> => ({ [tenantHeader]: tenant });

/** Hashes the encoded spans of a trace, in any order. */
export const digestSpans = (spans: Iterable<string>): string =>
  hash('sha256', [...spans].toSorted().join()).slice(0, 16);

/** Returns the encoded spans of a trace, or none after a 404. Rejects on any other error. */
export async function fetchSpans(url: string, traceId: string, tenant: string): Promise<string[]> {
  const headers = { accept: 'application/x-protobuf', ...toTenantHeaders(tenant) };
  const response = await fetch(`${url}/api/v1/traces/${traceId}`, { headers });
  const body = Buffer.from(await response.arrayBuffer());
  if (response.status === 404) return [];
  if (!response.ok) throw new Error(`the lookup of ${traceId} failed with ${response.status}: ${body.toString()}`);
  const spans: RawSpans = new Map();
  addRawSpans(spans, body);
  return [...(spans.get(traceId)?.values() ?? [])];
}

/** Rejects unless the node returns each trace byte for byte, with its log records, and none that is gone. */
export async function checkTraces(url: string, traces: readonly ExpectedTrace[]): Promise<void> {
  for (const { label, traceId, tenant, state, spanCount, digest, logBodies } of traces) {
    const isGone = state === 'expired' || state === 'deleted';
    const spans = await fetchSpans(url, traceId, tenant);
    deepStrictEqual(
      { label, state, spanCount: spans.length, digest: digestSpans(spans) },
      { label, state, ...(isGone ? { spanCount: 0, digest: digestSpans([]) } : { spanCount, digest }) },
    );
    if (logBodies.length === 0) continue;
    const response = await fetch(`${url}/api/v1/traces/${traceId}/logs`, { headers: toTenantHeaders(tenant) });
    const actualBodies = [...((await response.text()).match(/(?<=")log-[\w-]+/g) ?? [])];
    deepStrictEqual({ label, logBodies: actualBodies }, { label, logBodies: isGone ? [] : logBodies });
  }
}

/** Follows all pages of a search in the default tenant, and returns the sorted trace IDs. */
export async function searchTraceIds(url: string, q: string): Promise<string[]> {
  const parameters = new URLSearchParams({ q, limit: '100', archive: 'false', ...fixtureRange });
  const traceIds: string[] = [];
  for (;;) {
    const response = await fetch(`${url}/api/v1/traces?${parameters.toString()}`, {
      headers: toTenantHeaders('default'),
    });
    if (!response.ok) throw new Error(`the search for ${q} failed with ${response.status}: ${await response.text()}`);
    const { traces, next } = (await response.json()) as { traces: { traceId: string }[]; next: string | null };
    traceIds.push(...traces.map(({ traceId }) => traceId));
    if (next === null) return traceIds.toSorted();
    parameters.set('after', next);
  }
}

export async function checkSearches(url: string, searches: FixtureManifest['searches']): Promise<void> {
  for (const [q, traceIds] of Object.entries(searches))
    deepStrictEqual({ q, traceIds: await searchTraceIds(url, q) }, { q, traceIds: traceIds.toSorted() });
}

export async function fetchHeldTraceIds(url: string): Promise<string[]> {
  const { holds } = (await (
    await fetch(`${url}/api/v1/cluster/holds`, { headers: toTenantHeaders('default') })
  ).json()) as { holds: { traceId: string }[] };
  return holds.map(({ traceId }) => traceId).toSorted();
}
