/** Marks a list as incomplete, for APIs whose responses have no field for that. */
import type { FastifyReply } from 'fastify';
import type { SampleCoverage, RollupCoverage } from '../../query/aggregate/merge.ts';

/** `limit`: there are more items. `sample`: only some spans were read. `time`: only the newer spans were read. */
export type PartialReason = 'limit' | 'sample' | 'time';

export type HeaderSink = Pick<FastifyReply, 'getHeader' | 'header'>;

/** Adds the reasons to the header `Quorate-Partial`. */
export function markPartial(reply: HeaderSink, ...reasons: readonly string[]): void {
  const mergedReasons = new Set(
    [...String(reply.getHeader('quorate-partial') ?? '').split(', '), ...reasons].filter((reason) => reason !== ''),
  );
  if (mergedReasons.size > 0) void reply.header('quorate-partial', [...mergedReasons].join(', '));
}

export function findPartialReasons({
  more: hasMore,
  sample,
  summarisedFrom: coveredFromMs = null,
}: Partial<SampleCoverage & RollupCoverage>): PartialReason[] {
  return [
    ...(hasMore === true ? ['limit' as const] : []),
    ...(sample !== undefined && sample.blocks < sample.of ? ['sample' as const] : []),
    ...(coveredFromMs === null ? [] : ['time' as const]),
  ];
}
