/**
 * Finds the tenants that have data, and reports the gaps in the scope of a deletion. A cluster has no registry of
 * tenants, so they are discovered by searching for a span or log record of any tenant that is not yet known.
 */
import type { DeletionGap } from '../../common/api-types.ts';
import { QuorateError } from '../../common/errors.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { readTenant } from '../../otlp/provenance.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import { includePlaceholderSpans } from '../../query/language/record-condition.ts';
import { allTime } from '../../query/time/time-range.ts';
import { createGap } from './gaps.ts';
import { type DeletionSearchService, readSearchPages } from './traces-to-delete.ts';

interface TenantSearch {
  /** The search ends once it has found this many tenants. */
  readonly limit?: number;
}

/** Each round restarts the search, so it examines enough traces to find several tenants. */
const tracesPerRound = 50;

/** Returns the tenants that have spans or log records which `searches` can see, in alphabetical order. */
export async function findStoredTenants(
  searches: DeletionSearchService,
  { limit = Infinity }: TenantSearch,
  signal: AbortSignal,
): Promise<{ readonly tenants: readonly string[]; readonly gaps: readonly Gap[] }> {
  const known = new Set<string>();
  let gaps: readonly Gap[] = [];
  for (let previousSize = -1; known.size > previousSize && known.size < limit;) {
    previousSize = known.size;
    const isNew: SpanCondition = {
      kind: 'not',
      operands: { kind: 'tenant-set', tenants: new Set(known) },
      isGuard: true,
    };
    const traces = includePlaceholderSpans({ kind: 'some', spans: isNew });
    for await (const { end } of readSearchPages(searches, { query: { traces, lastMs: null }, time: allTime }, signal, {
      limit: Math.min(tracesPerRound, limit),
      *visit(_, spans) {
        for (const scope of new Set(spans.map((span) => span.scope))) known.add(readTenant(scope));
        yield;
      },
    })) {
      gaps = mergeGaps(gaps, end.gaps);
      if (known.size > previousSize) break;
    }
  }
  return { tenants: [...known].toSorted(), gaps };
}

/** An archive that cannot be searched counts as empty, because a deletion by ID must not depend on DuckDB. */
export async function hasStoredData(searches: DeletionSearchService, signal: AbortSignal): Promise<boolean> {
  const findsData = async (sources: DeletionSearchService): Promise<boolean> =>
    (await findStoredTenants(sources, { limit: 1 }, signal)).tenants.length > 0;
  const logSearches: DeletionSearchService = {
    readPage: searches.readPage.bind(searches),
    withContinuationView: searches.withContinuationView.bind(searches),
    needsArchive: async () => false,
  };
  if (await findsData(logSearches)) return true;
  try {
    return await findsData(searches);
  } catch (error) {
    if (error instanceof QuorateError) return false;
    throw error;
  }
}

/** Reported whether or not other tenants have data, because the client is not allowed to know that. */
export const hiddenTenantsGap = createGap(
  'other-tenants',
  [],
  `Only "${defaultTenant}" was searched: the gateway lets this client administer the whole cluster, but the nodes restrict its token to specific tenants. Grant it "*" in the nodes' --auth file, or select a tenant with --tenant or the X-Scope-OrgID header.`,
);

export const createUnknownTenantGap = (tenant: string): DeletionGap =>
  createGap('unknown-tenant', [tenant], `Tenant "${tenant}" has no data. Check its name with \`quorate tenants\`.`);
