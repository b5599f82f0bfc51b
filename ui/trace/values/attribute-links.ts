/** Links from a span's attributes to searches. They need a node, so saved traces omit them. */
import { formatUrl } from '../../router.ts';
import { buildSimilarSpansLink, type SpanIdentity } from '../similar-spans-link.ts';
import type { DisplayAttribute } from '../span-details.ts';
import { type JsonIndex, rootNode } from './json-index.ts';
import { buildJsonNodeQuery, buildValueQuery } from './value-query.ts';

export interface AttributeLinks {
  /** Links to the traces with the same value. `tree` is the parsed value, if it is JSON with children. */
  readonly toValue: (attribute: DisplayAttribute, tree: JsonIndex | null) => string;
  /** Links to the traces with the same JSON node. See `buildJsonNodeQuery`. */
  readonly toNode: (...target: Parameters<typeof buildJsonNodeQuery>) => string;
  /** Links to the spans of the same operation, grouped by the attribute. */
  readonly toGroups: (key: string) => string;
}

export const buildSearchLink = (q: string): string => formatUrl({ path: '/ui/', parameters: { q } });

export const createAttributeLinks = (span: SpanIdentity): AttributeLinks => ({
  toValue: (attribute, tree) =>
    buildSearchLink(
      tree === null || attribute.isString
        ? buildValueQuery(attribute.key, attribute.value, attribute.isString)
        : buildJsonNodeQuery(attribute, tree, rootNode, 0),
    ),
  toNode: (...target) => buildSearchLink(buildJsonNodeQuery(...target)),
  toGroups: (key) => buildSimilarSpansLink(key, span),
});
