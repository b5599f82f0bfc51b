/** Derives the labels and the precision that a span has in rollups, so that an aggregator can treat spans and rollups alike. */
import { getBucketUpperBoundNs } from '../../common/duration-buckets.ts';
import type { DurationHistogram } from '../../common/duration-histogram.ts';
import { nsPerUsNumber } from '../../common/units.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { readTenant } from '../../otlp/provenance.ts';
import {
  getResourceAttributes,
  kindTag,
  nameTag,
  readServiceName,
  readServiceVersion,
  statusTag,
} from '../../otlp/span-fields.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toTenantLabel } from '../../store/blocks/series-labels.ts';
import { maxNameBytes } from '../../store/blocks/summary-constants.ts';
import { addressProjection, type SpanProjection } from '../../store/segments/class-column.ts';
import { decodeUtf8, decodeUtf8Range } from '../filter/string-predicates.ts';
import type { SpanClass } from '../aggregators/aggregator.ts';

/** The parts of a span that determine its labels. */
export const labelProjection: SpanProjection = {
  ...addressProjection,
  fieldTags: [nameTag, kindTag, statusTag],
  readsRoot: true,
};

export const labelScopeKeys = ['service.name', 'service.version'];

/** The version is null if it is too long for a label. */
type ScopeLabels = Pick<RollupLabels, 'tenant' | 'service'> & { readonly version: string | null };

const labelsByScope = new WeakMap<BlockScope, ScopeLabels>();

/** Returns null only for an unlabeled series. A span has labels however long the name of its service is. */
export function getClassLabels(spans: SpanClass): RollupLabels | null {
  if (spans.kind === 'series') return spans.labels;
  const { scope, bytes, fields } = spans;
  const { nameOffset, nameLength } = fields;
  const { tenant, service, version } = getScopeLabels(scope);
  const to = decodeLabel(readPeerAddress(bytes, fields));
  const kind = Math.min(fields.kind >>> 0, 7);
  const common = { tenant, service, kind, status: Math.min(fields.statusCode >>> 0, 3), isRoot: fields.isRoot(bytes) };
  if (version === null || to === null)
    return { ...common, version: '', operation: '', isTruncated: true, to: '', isOverflow: true };
  const operation = decodeUtf8Range(bytes, nameOffset, nameOffset + Math.min(nameLength, maxNameBytes));
  return { ...common, version, operation, isTruncated: nameLength > maxNameBytes, to, isOverflow: false };
}

/** Rounds the longest duration up to a microsecond or, if that is more precise, to the upper bound of its bucket. */
export function roundLongestNs(longestNs: number, buckets: ArrayLike<number>): number {
  const bucketBoundNs = getBucketUpperBoundNs(buckets[buckets.length - 1] ?? 0);
  return Math.min(Math.ceil(longestNs / nsPerUsNumber) * nsPerUsNumber, bucketBoundNs);
}

/** Makes a result independent of whether its spans were scanned. */
export const roundLikeRollups = ({ longestNs, buckets, counts }: DurationHistogram): DurationHistogram => ({
  longestNs: roundLongestNs(longestNs, buckets),
  buckets,
  counts,
});

function getScopeLabels(scope: BlockScope): ScopeLabels {
  let labels = labelsByScope.get(scope);
  if (labels === undefined) {
    const { resourceBytes } = scope;
    const attributes = getResourceAttributes(resourceBytes);
    const service = decodeUtf8(readServiceName(resourceBytes, attributes));
    const version = decodeLabel(readServiceVersion(resourceBytes, attributes));
    labelsByScope.set(scope, (labels = { tenant: toTenantLabel(readTenant(scope)), service, version }));
  }
  return labels;
}

/** Returns null if the string is too long to be stored as a label. */
const decodeLabel = (bytes: Uint8Array): string | null => (bytes.length > maxNameBytes ? null : decodeUtf8(bytes));
