/** Finds the relatives of the spans of a whole trace with the map's own join, so that queries agree with the map. */
import { spanIdBytes } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { readSpanPeer } from '../../otlp/span-peer.ts';
import { formatVersionId } from '../../otlp/span-versions.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toDataView } from '../../store/record.ts';
import { isLinkedScope, linkScope, noRelatives, type RelativeServices } from '../filter/linked-scope.ts';
import { decodeServiceName } from '../filter/string-predicates.ts';
import { type SpanSlice, visitEachSpan } from '../spans/span-slice.ts';
import { toJoinRole } from './call-labels.ts';
import { type JoinedLinks, type JoinRole, SpanJoin } from './span-join.ts';

type Origin = Pick<JoinRole, 'tenant' | 'service'>;

const readOrigin = (scope: BlockScope): Origin => ({ tenant: readTenant(scope), service: decodeServiceName(scope) });

export class SpanLinker {
  /** The traces of a query share most of their scopes. */
  readonly #origins = new WeakMap<BlockScope, Origin>();

  /** Returns the spans in the same order, each with a `LinkedScope`. They must be the distinct spans of one trace. */
  *link(spans: readonly SpanSlice[]): Generator<void, readonly SpanSlice[], void> {
    if (spans.every(({ scope }) => isLinkedScope(scope))) return spans;
    const relatives = yield* this.#join(
      spans.filter((span) => span.isSuperseded !== true && !isRecordScope(span.scope)),
    );
    if (spans.some(({ isSuperseded }) => isSuperseded)) yield* addSupersededVersions(spans, relatives);
    return spans.map((span) => ({ ...span, scope: linkScope(span.scope, relatives.get(span) ?? noRelatives) }));
  }

  *#join(spans: readonly SpanSlice[]): Generator<void, Map<SpanSlice, RelativeServices>, void> {
    // Each span has a role of its own, so the join takes none for a copy of another.
    const roles: JoinRole[] = [];
    const join = new SpanJoin(roles);
    yield* visitEachSpan(spans, (scope, bytes, fields) => {
      const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, startLow, durationNs } = fields;
      const origin = this.#origins.getOrInsertComputed(scope, readOrigin);
      const role = toJoinRole(roles.length, { ...origin, peer: readSpanPeer(bytes, fields) }, fields.kind);
      roles.push(role);
      const hasParent = parentSpanIdLength === spanIdBytes && !fields.isRoot(bytes);
      join.add(toDataView(bytes), spanIdOffset, hasParent ? parentSpanIdOffset : spanIdOffset);
      join.setDetails(role, startLow, durationNs, true);
    });
    const relatives = new Map<SpanSlice, RelativeServices>();
    yield* join.join(({ id }, _, links) => relatives.set(spans[id] as SpanSlice, toRelatives(links)));
    return relatives;
  }
}

function toRelatives({ parent, isAnswer, callees }: JoinedLinks<JoinRole>): RelativeServices {
  const parentServices = parent === null ? [] : [parent.service];
  return { parent_service: parentServices, callee: callees, caller: isAnswer ? parentServices : [] };
}

/** A search also tests superseded versions. They have the relatives of the version that counts. */
function* addSupersededVersions(
  spans: readonly SpanSlice[],
  relatives: Map<SpanSlice, RelativeServices>,
): Generator<void, void, void> {
  const byVersionId = new Map<string, RelativeServices>();
  yield* visitEachSpan([...relatives.keys()], (scope, bytes, fields, span) => {
    byVersionId.set(formatVersionId(scope, bytes, fields), relatives.get(span) ?? noRelatives);
  });
  const superseded = spans.filter(({ isSuperseded }) => isSuperseded);
  yield* visitEachSpan(superseded, (scope, bytes, fields, span) => {
    relatives.set(span, byVersionId.get(formatVersionId(scope, bytes, fields)) ?? noRelatives);
  });
}
