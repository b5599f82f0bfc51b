/**
 * The scopes that `SpanLinker` gives to the spans of a whole trace. Each names the services of its span's relatives, so
 * the conditions on those are decided per scope, as `service:` is.
 */
import { createBugError } from '../../common/errors.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { Relative } from '../language/query.ts';

/** The services of a span's relatives. Only a call that several services answer has more than one. */
export type RelativeServices = Readonly<Record<Relative, readonly string[]>>;

export interface LinkedScope extends BlockScope {
  readonly relatives: RelativeServices;
  /** The scope that many spans share, by which results can be cached. */
  readonly stored: BlockScope;
}

export const noRelatives: RelativeServices = { parent_service: [], callee: [], caller: [] };

export const isLinkedScope = (scope: BlockScope): scope is LinkedScope => 'relatives' in scope;

export function linkScope(stored: BlockScope, relatives: RelativeServices): LinkedScope {
  return { resourceBytes: stored.resourceBytes, scopeBytes: stored.scopeBytes, relatives, stored };
}

/** Returns the scope of something that takes part in no call, such as a log record without its span. */
export const withoutRelatives = (scope: BlockScope): LinkedScope => linkScope(scope, noRelatives);

export const createUnlinkedSpanError = (): Error =>
  createBugError('a condition on the relatives of a span was evaluated without its trace');
