/** Finds the relatives of the spans of a whole trace with the map's own join, so that queries agree with the map. */
import { spanIdBytes } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { readSpanPeer } from '../../otlp/span-peer.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { formatVersionId, formatVersionOrigin } from '../../otlp/span-versions.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toDataView } from '../../store/record.ts';
import { isLinkedScope, linkScope, noRelatives, type RelativeServices } from '../filter/linked-scope.ts';
import { decodeServiceName } from '../filter/string-predicates.ts';
import { type SpanSlice, visitEachSpan } from '../spans/span-slice.ts';
import { toJoinRole } from './call-labels.ts';
import { type JoinedLinks, type JoinRole, SpanJoin } from './span-join.ts';

/** A tenant and service, with the roles of its spans. */
interface Source extends Pick<JoinRole, 'tenant' | 'service'> {
  readonly roles: Map<string, JoinRole>;
}

/** Links one trace at a time. All traces share one join, because a new one allocates a megabyte. */
export class SpanLinker {
  readonly #roles: JoinRole[] = [];
  readonly #sourcesByOrigin = new Map<string, Source>();
  readonly #sourcesByScope = new WeakMap<BlockScope, Source>();
  readonly #spanJoin = new SpanJoin(this.#roles);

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
    const join = this.#spanJoin;
    // An earlier job may have been abandoned.
    join.size = 0;
    yield* visitEachSpan(spans, (scope, bytes, fields) => {
      const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, startLow, durationNs } = fields;
      const hasParent = parentSpanIdLength === spanIdBytes && !fields.isRoot(bytes);
      join.add(toDataView(bytes), spanIdOffset, hasParent ? parentSpanIdOffset : spanIdOffset);
      join.setDetails(this.#getRole(scope, bytes, fields), startLow, durationNs, true);
    });
    const relatives = new Map<SpanSlice, RelativeServices>();
    yield* join.join((_role, _durationNs, links, row) => relatives.set(spans[row] as SpanSlice, toRelatives(links)));
    return relatives;
  }

  /** Spans that the join takes for copies have the same role, IDs and times, so they are versions of one span. */
  #getRole(scope: BlockScope, bytes: Buffer, fields: SpanFields): JoinRole {
    const { tenant, service, roles } = this.#sourcesByScope.getOrInsertComputed(scope, this.#findSource);
    const role = toJoinRole(this.#roles.length, { tenant, service, peer: readSpanPeer(bytes, fields) }, fields.kind);
    return roles.getOrInsertComputed(`${fields.kind} ${role.part}`, () => {
      this.#roles.push(role);
      return role;
    });
  }

  readonly #findSource = (scope: BlockScope): Source =>
    this.#sourcesByOrigin.getOrInsertComputed(formatVersionOrigin(scope), () => ({
      tenant: readTenant(scope),
      service: decodeServiceName(scope),
      roles: new Map(),
    }));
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
