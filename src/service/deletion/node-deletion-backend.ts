/**
 * Deletion on a node: finds the traces in the log and the archive, and commits a tombstone that hides them on every
 * node. Any data that either step could not reach is reported as a gap (docs/deletion.md).
 */
import { type FileFault, maskLegalHoldFileNames } from '../../common/archive-faults.ts';
import { createBugError, QuorateError } from '../../common/errors.ts';
import type { Deletion, DeletionGap, DeletionCoverage } from '../../common/api-types.ts';
import { summarizeGaps } from '../../common/deletion-preview.ts';
import { isPermanentGap, listFaults } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { listRecordWindows } from '../../query/records/record-windows.ts';
import { type TimeRangeNs, allTime } from '../../query/time/time-range.ts';
import { Visibility } from '../../query/visibility.ts';
import type { SearchService } from '../searches.ts';
import type { CompletedDeletion, DeletionService, SearchBarrier } from './deletions.ts';
import { findTracesToDelete, type DeletionCriteria } from './traces-to-delete.ts';
import { getDeletionTenant } from '../../store/log/tombstone-record.ts';
import type { DeletionBackend, DeletionClient, DeletionMatches } from './deletion-backend.ts';
import { assertGapsCannotChangeMatches } from './gaps.ts';
import { findJsonStringGaps } from './json-strings.ts';
import {
  backupsGap,
  findArchiveGaps,
  findBackupGaps,
  findBarrierGaps,
  findFileGaps,
  findNodeGaps,
  findTimeGaps,
  findUndecidedGaps,
} from './location-gaps.ts';
import { findAbsentSourceGaps, rejectTypeMismatches } from './condition-checks.ts';
import { applyLogSources, findLogSourceGaps } from './log-sources.ts';
import { DeletionSearchPlan } from './search-plan.ts';
import { requireOneTenant, defaultTenant } from '../../common/tenants.ts';
import { describeBackups } from '../known-backups.ts';
import type { TraceService } from '../trace-store.ts';
import type { ClusterAdmin } from '../../replication/cluster-admin.ts';
import type { Archive } from '../../archive/archive.ts';
import type { RedactionRules } from '../../otlp/redaction/redaction-rules.ts';
import { createUnknownTenantGap, findStoredTenants, hasStoredData, hiddenTenantsGap } from './tenant-scope.ts';
import type { StampRules } from '../../otlp/redaction/redaction-stamp.ts';
import { describeRedaction } from '../../otlp/redaction/recorded-redaction.ts';
import { reportUnknownTraces } from './unknown-traces.ts';

interface Options {
  readonly store: Pick<TraceService, 'id' | 'getDeletionSearches'>;
  readonly cluster: Pick<ClusterAdmin, 'status' | 'policy' | 'backups'>;
  readonly archive: Pick<
    Archive,
    'status' | 'files' | 'integrity' | 'loadFiles' | 'getPurgeProgress' | 'hasAllSpansSince'
  >;
  readonly deletions: Pick<
    DeletionService,
    'completedDeletions' | 'deleteTraces' | 'getNodeStatuses' | 'listLaggingNodes' | 'prepareSearch'
  >;
  readonly redaction: RedactionRules | null;
  /** Whether the settings name a tenant, which then exists even without data. */
  readonly isNamedTenant?: (tenant: string) => boolean;
  /** Returns why the settings admit no data that meets a condition. */
  readonly listSourceWarnings?: (traces: TraceCondition, client: DeletionClient) => readonly string[];
}

export function createNodeDeletionBackend(options: Options): DeletionBackend {
  const { archive, cluster, store, deletions, redaction, isNamedTenant, listSourceWarnings = () => [] } = options;
  const getSearches = ({ tenants }: DeletionClient): SearchService =>
    store.getDeletionSearches(Visibility.forClient({ services: null, tenants }));
  /** Finds the names of tenants. Its traces must never reach a client. */
  const getClusterSearches = (): SearchService => store.getDeletionSearches(Visibility.all);
  const listTenantDeletions = (client: DeletionClient): CompletedDeletion[] =>
    deletions.completedDeletions.filter((deletion) => getDeletionTenant(deletion) === requireOneTenant(client));
  const addProgress = ({ index: entryIndex, ...deletion }: CompletedDeletion, client: DeletionClient): Deletion => ({
    ...deletion,
    nodes: deletions.getNodeStatuses(deletion.deletion),
    archive: maskFailure(archive.getPurgeProgress(entryIndex), client),
    backups: cluster.backups.items.map(({ id, destination, host, purgedDeletion }) => ({
      id,
      ...(client.seesBackupDestinations === true && { destination, ...(host !== '' && { host }) }),
      isPurged: purgedDeletion >= deletion.deletion,
    })),
  });
  /**
   * Returns the faults of archive files whose entries are all still in the log. A search skips these files, so it does
   * not report their faults, but a deletion must still rewrite them.
   */
  const listUnsearchedFaults = (): readonly FileFault[] => {
    const { trimmedTo } = cluster.status.retention;
    const unsearchedFiles = archive.files.filter(({ first: firstIndex }) => firstIndex > trimmedTo);
    return archive.integrity.faults.filter((fault) =>
      unsearchedFiles.some(({ name }) => fault.name.includes(`/${name}.`)),
    );
  };
  /** Waits until a search sees all acknowledged spans. Rejects with `conflict` if it would skip the archive. */
  const prepareSearch = async (): Promise<SearchBarrier> => {
    const barrier = await deletions.prepareSearch();
    // Until the file list is fully loaded, the status may count only some of the files.
    await archive.loadFiles();
    const { hasArchive } = await getClusterSearches().estimateArchiveSearch(allTime);
    const { files: fileCount = 0, holdsBack: blocksRetention = false } = archive.status ?? {};
    if (!hasArchive && fileCount > 0 && blocksRetention)
      throw new QuorateError(
        'conflict',
        'this node cannot search the archive, which may contain matching traces: use a node that runs with --archive',
      );
    return barrier;
  };
  /** Returns the rules that the nodes had before they stamped spans, or null if no span from that time remains. */
  const listPreUpgradeRules = (): readonly StampRules[] | null => {
    const { preUpgradeIndex = null, preUpgradeRedactions = null } = cluster.policy?.record ?? {};
    // The indexes of adopted archive files belong to another log, so any file may have such spans.
    const hasExpired =
      (preUpgradeIndex ?? Infinity) <= cluster.status.retention.trimmedTo && archive.files.length === 0;
    if (preUpgradeIndex === 0 || hasExpired) return null;
    const { keyFingerprint } = describeRedaction(redaction);
    return (preUpgradeRedactions ?? []).map((rules) => ({
      ...rules,
      hashKey: redaction !== null && rules.keyFingerprint === keyFingerprint ? redaction.hashKey : null,
    }));
  };
  const findScopeGaps = async (client: DeletionClient, signal: AbortSignal): Promise<DeletionGap[]> => {
    const tenant = requireOneTenant(client);
    const isKnown =
      tenant === defaultTenant ||
      isNamedTenant?.(tenant) === true ||
      listTenantDeletions(client).some(({ spans }) => spans > 0) ||
      (await hasStoredData(getSearches(client), signal));
    return isKnown ? [] : [createUnknownTenantGap(tenant)];
  };
  return {
    async *find(criteria, client, signal) {
      const { query, time } = criteria;
      const scope = describeScope(client);
      const searches = getSearches(client);
      const barrier = await prepareSearch();
      const barrierGaps = findBarrierGaps(barrier);
      assertGapsCannotChangeMatches(query.traces, barrierGaps);
      const plan = new DeletionSearchPlan(query, redaction, listPreUpgradeRules());
      await rejectTypeMismatches(searches, criteria, signal);
      const hasRecords = await mayHaveRecords(searches, criteria);
      const gaps = [
        ...(await findAbsentSourceGaps(searches, criteria, (traces) => listSourceWarnings(traces, client), signal)),
        ...(hasRecords ? await findLogSourceGaps(searches, plan.query.traces, criteria, signal) : []),
        ...(await probeForeignHashes(plan, time, searches)),
        ...(await findJsonStringGaps(searches, { query, time }, signal)),
        ...barrierGaps,
        ...findArchiveGaps(archive.status),
      ];
      let scopeGaps = await findScopeGaps(client, signal);
      const undrainedPeers = barrier.undrainedMembers.filter((id) => id !== store.id);
      for await (const { gaps: readGaps, undecidedIds, ...batch } of findTracesToDelete(
        searches,
        { query: { ...plan.query, traces: applyLogSources(plan.query.traces, criteria) }, time },
        signal,
      )) {
        // A lookup by ID reaches the archive without DuckDB.
        if (batch.traceIds.length > 0) scopeGaps = [];
        const createBatch = (): DeletionMatches => ({
          ...batch,
          ...scope,
          uncopied: undrainedPeers,
          gaps: [
            ...plan.gaps,
            ...gaps,
            ...scopeGaps,
            ...findUndecidedGaps(undecidedIds),
            ...findFileGaps(listFaults(readGaps)),
            ...findTimeGaps(time, readGaps.some(isPermanentGap)),
            ...findBackupGaps(describeBackups({ cluster, archive }, false)),
            backupsGap,
          ],
        });
        // This runs last, so that it sees every span that the search has seen. Empty batches keep the connection alive.
        if (batch.searchedToNs === null)
          for await (const _ of reportUnknownTraces(searches, plan, time, signal))
            yield { ...createBatch(), traceIds: [], spans: 0, matching: 0, searchedToNs: time.fromNs };
        yield createBatch();
      }
    },
    deleteTraces: async (request, client) => {
      // A list of IDs may not have been previewed.
      const scopeGaps = request.spans > 0 ? [] : await findScopeGaps(client, new AbortController().signal);
      const deletionNumber = await deletions.deleteTraces({ ...request, tenant: requireOneTenant(client) });
      const completedDeletion = listTenantDeletions(client).findLast(({ deletion }) => deletion === deletionNumber);
      if (completedDeletion === undefined) throw createBugError(`deletion ${deletionNumber} is not in the log`);
      const recordedDeletion = addProgress(completedDeletion, client);
      // The known faults may be stale: the operator may be retrying after restoring a file, as an earlier gap advised.
      await archive.integrity.recheckNow(listUnsearchedFaults());
      const gaps = [
        ...scopeGaps,
        ...findNodeGaps(recordedDeletion.nodes, deletions.listLaggingNodes(completedDeletion.index)),
        ...findArchiveGaps(archive.status),
        ...findFileGaps(Visibility.forClient(client).maskFaults(listUnsearchedFaults())),
        backupsGap,
      ];
      return { ...recordedDeletion, ...describeScope(client), gaps };
    },
    listTenants: async (client, signal) => {
      const barrierGaps = findBarrierGaps(await prepareSearch());
      const searches =
        client.isTenantOmitted === true || client.tenants === undefined ? getClusterSearches() : getSearches(client);
      const { tenants, gaps } = await findStoredTenants(searches, {}, signal);
      const fileGaps = findFileGaps(Visibility.forClient(client).maskFaults(listFaults(gaps)));
      const scopeGaps = client.gatewayScope !== undefined && client.isTenantOmitted !== true ? [hiddenTenantsGap] : [];
      return {
        ...summarizeGaps([...scopeGaps, ...barrierGaps, ...findArchiveGaps(archive.status), ...fileGaps]),
        tenants,
      };
    },
    list: async (client) =>
      listTenantDeletions(client)
        .map((deletion) => addProgress(deletion, client))
        .toReversed(),
  };
}

const describeScope = (client: DeletionClient): Pick<DeletionCoverage, 'tenants'> =>
  client.tenants === undefined ? {} : { tenants: [requireOneTenant(client)] };

/**
 * Masks trace IDs in the purge error for restricted clients. The error can name a legal hold file, whose name contains
 * the ID of a trace that may belong to another tenant.
 */
const maskFailure = (status: Deletion['archive'], client: DeletionClient): Deletion['archive'] =>
  status?.failure != null && Visibility.forClient(client).isRestricted
    ? { ...status, failure: maskLegalHoldFileNames(status.failure) }
    : status;

async function mayHaveRecords(searches: SearchService, criteria: DeletionCriteria): Promise<boolean> {
  const { windows } = await searches.withSearchView(limits.searchWorkMs, null, async (view) => ({
    windows: listRecordWindows(view, allTime).length,
  }));
  return windows > 0 || searches.needsArchive(criteria);
}

/** Searches the newest spans for hashes that no stamp records, and returns a gap if there are any. */
async function probeForeignHashes(
  { foreignHashProbe: probe }: DeletionSearchPlan,
  time: TimeRangeNs,
  searches: Pick<SearchService, 'readPage'>,
): Promise<DeletionGap[]> {
  if (probe === null) return [];
  const { traces } = await searches.readPage(
    { query: probe.query, time, limit: 1, after: null, timeBudgetMs: limits.searchWorkMs },
    null,
  );
  return traces.length === 0 ? [] : [probe.gap];
}
