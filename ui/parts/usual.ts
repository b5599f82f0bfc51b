/** How slow a call is for its kind: compared with the calls of the same operation in the hour around it. */
import { shorterThan } from '../../src/common/duration-quantile.ts';
import { slowerText, usualCallsMin } from '../../src/common/format.ts';
import type { UsualCalls } from '../../src/common/http-answers.ts';
import { getJson } from '../api.ts';
import { formatQueryValue } from '../search-box/query-syntax.ts';

export interface Operation {
  readonly service: string;
  readonly name: string;
}

/** `atNs`: since 1970. */
export async function usualCalls(
  operations: readonly Operation[],
  atNs: bigint,
  stop: AbortSignal,
): Promise<readonly UsualCalls[]> {
  const q = operations
    .map(({ service, name }) => `service:${formatQueryValue(service)} operation:${formatQueryValue(name)}`)
    .join(' or ');
  const answer = await getJson<{ operations: readonly UsualCalls[] }>('/api/v1/usual', { q, at: `${atNs}` }, stop);
  return answer.operations;
}

/** The calls of this kind that went to the same address. An attribute of the span names it. */
export function callsLike(
  calls: readonly UsualCalls[],
  kind: string,
  attributes: readonly { readonly value: string }[],
): UsualCalls | null {
  const ofKind = calls.filter((one) => one.kind === (kind || 'unspecified'));
  const values = new Set(attributes.map(({ value }) => value));
  return ofKind.find(({ to }) => to !== '' && values.has(to)) ?? ofKind.find(({ to }) => to === '') ?? null;
}

/** A call that is compared with others. */
export interface OneCall extends Operation {
  /** As a query names it; empty: not given. */
  readonly kind: string;
  readonly atNs: bigint;
  readonly durationNs: number;
  readonly attributes: readonly { readonly value: string }[];
}

/** `slower than 98 % of 4,987 such calls in that hour`; null: there are none to compare it with. */
export async function slownessOf(call: OneCall, stop: AbortSignal): Promise<string | null> {
  const alike = callsLike(await usualCalls([call], call.atNs, stop), call.kind, call.attributes);
  return alike === null || alike.calls < usualCallsMin ? null : slownessText(alike, call.durationNs);
}

export const slownessText = ({ calls, fineDurations }: UsualCalls, durationNs: number): string =>
  slowerText(shorterThan(fineDurations, durationNs), calls);
