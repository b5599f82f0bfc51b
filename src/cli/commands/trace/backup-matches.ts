/** Adds the matches in backups to those that a deletion has found in the cluster. */
import { parseDeletionCondition } from '../../../api/parameters/deletion-request.ts';
import type { DeletionGap, DeletionPreview } from '../../../common/api-types.ts';
import { limits } from '../../../common/limits.ts';
import { defaultTenant, strictTenantsHeader, tenantHeader } from '../../../common/tenants.ts';
import { readFlagFile } from '../../../config/settings.ts';
import { combineOperands } from '../../../query/language/query.ts';
import { allTime } from '../../../query/time/time-range.ts';
import { Visibility } from '../../../query/visibility.ts';
import { createGap } from '../../../service/deletion/gaps.ts';
import { TraceIdList } from '../../../service/trace-id-list.ts';
import { decodeDeletions } from '../../../store/log/deletion-list.ts';
import { hasTrace, toTraceSet } from '../../../store/tombstone-set.ts';
import { assertSearchable, type BackupMatch, searchBackup } from '../../../backup/backup-search.ts';
import { readBackup } from '../../backup/open-backup.ts';
import { getSelectedTenants } from '../../client/credentials.ts';
import { fetchResponse } from '../../client/fetch-json.ts';
import { CommandError } from '../../command.ts';
import { readTextFile } from '../../files.ts';

export interface TenantMatches {
  /** Null leaves the choice to `--tenant` and the server. */
  readonly tenant: string | null;
  readonly preview: DeletionPreview;
  readonly traceIds: TraceIdList;
}

interface BackupSearch {
  readonly url: string;
  readonly locations: readonly string[];
  /** The bodies of the searches in the cluster, which have the same time range. */
  readonly bodies: readonly object[];
  readonly includesLogSources: boolean;
  /** When that search started, so that relative times mean the same. */
  readonly startMs: number;
  readonly keyPath: string | null;
  readonly allTenants: boolean;
}

/**
 * Returns the searches with the additional traces, and all their gaps. Call it after the search of the cluster, so that
 * the backups are at least as new as the gaps that report them.
 */
export async function addBackupMatches(
  clusterSearches: readonly TenantMatches[],
  { url, locations, bodies, includesLogSources, startMs, keyPath, allTenants }: BackupSearch,
): Promise<{ readonly searches: readonly TenantMatches[]; readonly gaps: readonly DeletionGap[] }> {
  const parts = bodies.map((body) => parseDeletionCondition(body, startMs));
  const traces = combineOperands(
    'or',
    parts.map(({ query }) => query.traces),
  );
  const criteria = { query: { traces, lastMs: null }, time: parts[0]?.time ?? allTime, includesLogSources };
  assertSearchable(criteria.query);
  const hashKey = keyPath === null ? null : Buffer.from(readFlagFile('redact-key-file', keyPath, readTextFile));
  const searches = new Map(
    clusterSearches.map((search) => [search.tenant ?? search.preview.tenants?.[0] ?? defaultTenant, search]),
  );
  const tenants = getSelectedTenants() === null ? undefined : new Set(searches.keys());
  const visibility = tenants === undefined ? Visibility.all : Visibility.forClient({ services: null, tenants });
  let gaps = clusterSearches.flatMap(({ preview }) => preview.gaps);
  const matches: BackupMatch[] = [];
  for (const location of locations) {
    const { id, range, result } = await readBackup(location, async (backup, progress) => ({
      id: backup.state.id,
      range: backup.catalog.range,
      result: await searchBackup(backup, { ...criteria, visibility, hashKey, onProgress: progress.show }),
    }));
    const isSearched = ({ backup }: DeletionGap): boolean =>
      backup?.id === id && range !== null && range.first <= backup.first && backup.last <= range.last;
    gaps = [...gaps.filter((gap) => !isSearched(gap)), ...result.gaps];
    for (const match of result.matches) matches.push(match);
  }
  for (const [tenant, tenantMatches] of Map.groupBy(matches, (match) => match.tenant)) {
    const preview = { traces: 0, spans: 0, matching: 0, uncopied: [], gaps: [], tenants: [tenant] };
    const search = searches.get(tenant) ?? (allTenants ? { tenant, preview, traceIds: new TraceIdList() } : undefined);
    const message = `A backup has matches in tenant ${tenant} too. Repeat the deletion with --all-tenants, or limit it with --tenant.`;
    gaps = gaps.filter(({ reason, names }) => reason !== 'unknown-tenant' || !names.includes(tenant));
    if (search === undefined) gaps.push(createGap('other-tenants', [tenant], message));
    else searches.set(tenant, await addMatches(url, search, tenantMatches));
  }
  return { searches: [...searches.values()], gaps };
}

/** Skips the traces that the cluster has too, or has deleted since the backup last ran. */
async function addMatches(
  url: string,
  { tenant, preview, traceIds }: TenantMatches,
  matches: readonly BackupMatch[],
): Promise<TenantMatches> {
  const headers = tenant === null ? {} : { [tenantHeader]: tenant, [strictTenantsHeader]: '1' };
  const { body } = await fetchResponse(url, '/api/v1/deletions/tombstones', {
    accept: 'application/octet-stream',
    headers,
  });
  const { parts } = decodeDeletions(body, `the list of deletions from ${url}`);
  const knownTraces = toTraceSet([...parts.map((part) => ({ traceIds: part.traceIds })), { traceIds: traceIds.bytes }]);
  const newMatches = new Map(
    matches.filter(({ traceId }) => !hasTrace(knownTraces, { traceId })).map((match) => [match.traceId, match]),
  );
  if (traceIds.size + newMatches.size > limits.deletionTracesMax)
    throw new CommandError(
      `more than ${limits.deletionTracesMax} traces match: delete them in batches with --from and --to`,
    );
  traceIds.add([...newMatches.keys()]);
  const sum = (field: 'spans' | 'matching'): number =>
    newMatches.values().reduce((total, match) => total + match[field], preview[field]);
  return {
    tenant,
    traceIds,
    preview: { ...preview, traces: traceIds.size, spans: sum('spans'), matching: sum('matching') },
  };
}
