/** Lists the attributes of a span, event, link or resource, one per line where they fit. */
import './values.css';
import { useMemo, useState } from 'preact/hooks';
import { bodyKey } from '../../../src/otlp/logs/stored-record.ts';
import { replaceParameters } from '../../router.ts';
import { copyToClipboard } from '../../shell/clipboard.ts';
import type { DisplayAttribute } from '../span-details.ts';
import { JsonIndex, rootNode } from './json-index.ts';
import { TextValue } from './text-value.tsx';
import { ShowMore } from './show-more.tsx';
import { formatJsonPreview } from './preview.ts';
import { JsonTree } from './json-tree.tsx';
import type { AttributeLinks } from './attribute-links.ts';

interface AttributeListProps {
  readonly title: string;
  readonly attributes: readonly DisplayAttribute[];
  /** The search filter. Attributes that do not match are hidden. */
  readonly pattern: RegExp | null;
  readonly links: AttributeLinks | undefined;
  /** Whether to show the title even if there are no attributes. */
  readonly isShownWhenEmpty?: boolean;
}

export function AttributeList({ title, attributes, pattern, links, isShownWhenEmpty = false }: AttributeListProps) {
  const matchingAttributes = useMemo(() => filterAndSort(attributes, pattern), [attributes, pattern]);
  const [visibleCount, setVisibleCount] = useState(initialAttributeCount);
  if (matchingAttributes.length === 0 && !isShownWhenEmpty) return null;
  return (
    <section>
      {title === '' ? null : <h3>{title}</h3>}
      <ul class="attributes">
        {matchingAttributes.slice(0, visibleCount).map((attribute) => (
          <AttributeRow key={attribute.key} attribute={attribute} pattern={pattern} links={links} />
        ))}
        <ShowMore visibleCount={visibleCount} totalCount={matchingAttributes.length} onChange={setVisibleCount} />
      </ul>
    </section>
  );
}

/** Number of attributes shown initially. Nearly all spans have fewer, but agent spans can have 10,000. */
const initialAttributeCount = 200;

const leadingKeys = [bodyKey, 'exception.type', 'exception.message'];

/** Sorts by key, with `leadingKeys` and then stack traces first because they matter most. */
function filterAndSort(attributes: readonly DisplayAttribute[], pattern: RegExp | null): DisplayAttribute[] {
  const getSortKey = ({ key }: DisplayAttribute): string =>
    `${leadingKeys.includes(key) ? `0${leadingKeys.indexOf(key)}` : /stack_?trace$/i.test(key) ? 1 : 2}${key}`;
  return attributes
    .filter(({ key, value }) => pattern === null || pattern.test(`${key} ${value}`))
    .toSorted((a, b) => (getSortKey(a) < getSortKey(b) ? -1 : 1));
}

interface AttributeRowProps {
  readonly attribute: DisplayAttribute;
  readonly pattern: RegExp | null;
  readonly links: AttributeLinks | undefined;
}

function AttributeRow({ attribute, pattern, links }: AttributeRowProps) {
  const { key, value } = attribute;
  const json = useMemo(() => JsonIndex.parse(value), [value]);
  const [isCollapsed, setIsCollapsed] = useState(json !== null && isShortArray(json));
  const [isRaw, setIsRaw] = useState(false);
  const isTree = json?.hasChildren(rootNode) === true;
  return (
    <li>
      {isTree ? (
        <div class="name">
          <button class="fold" aria-expanded={!isCollapsed} onClick={() => setIsCollapsed(!isCollapsed)}>
            <bdi class="quiet">{key}</bdi>
          </button>
          {isCollapsed ? null : (
            <button class="bare" aria-pressed={isRaw} onClick={() => setIsRaw(!isRaw)}>
              Raw
            </button>
          )}
        </div>
      ) : (
        <div class="name quiet">
          <bdi>{key}</bdi>
        </div>
      )}
      {isCollapsed && json !== null ? (
        <bdi class="value in-short">{formatJsonPreview(json, rootNode)}</bdi>
      ) : (
        <div class={isTree ? 'value tree' : 'value'}>
          {isTree && !isRaw ? (
            <JsonTree
              key={pattern?.source}
              json={json}
              pattern={pattern}
              buildLink={links && ((...target) => links.toNode(attribute, ...target))}
            />
          ) : (
            <TextValue name={key} text={value} pattern={pattern} />
          )}
        </div>
      )}
      <span class="uses">
        {value.length > maxFindLength ? null : (
          <button onClick={() => replaceParameters({ find: `${key}=${value}` })}>Find in trace</button>
        )}
        {links === undefined ? null : (
          <>
            <a href={links.toValue(attribute, isTree ? json : null)}>Search traces</a>
            <a href={links.toGroups(key)} title={`Compare latency and errors of this operation by ${key}`}>
              Group by
            </a>
          </>
        )}
        <button onClick={() => void copyToClipboard(value, key)}>Copy</button>
      </span>
    </li>
  );
}

/** A short array such as `["stop"]` is shown inline. */
const isShortArray = (json: JsonIndex): boolean =>
  json.getFirstChar(rootNode) === '[' &&
  json.text.length < 60 &&
  !json.getChildren(rootNode).some((node) => json.hasChildren(node));

/** Longer values would not fit in the URL. */
const maxFindLength = 1_000;
