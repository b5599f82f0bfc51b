/** The attributes of a span, an event, a link or a resource, each on one line where it fits. */
import './values.css';
import { useMemo, useState } from 'preact/hooks';
import { replaceParameters, formatUrl } from '../../router.ts';
import { copyToClipboard } from '../../shell/clipboard.ts';
import type { Attribute } from '../span-details.ts';
import { JsonText, whole } from './json-text.ts';
import { Text } from './long-text.tsx';
import { More } from './more.tsx';
import { previewOf } from './preview.ts';
import { Structure } from './structure.tsx';
import { partQuery, textQuery } from './value-query.ts';

interface AttributesProps {
  readonly title: string;
  readonly attributes: readonly Attribute[];
  /** What the reader looks for. Attributes without it are left out. */
  readonly pattern: RegExp | null;
  /** To the spans that do the same, by this attribute. */
  readonly groupLink: (key: string) => string;
  /** The title is shown even without attributes. */
  readonly isAlways?: boolean;
}

export function Attributes({ title, attributes, pattern, groupLink, isAlways = false }: AttributesProps) {
  const shown = useMemo(() => inOrder(attributes, pattern), [attributes, pattern]);
  const [most, setMost] = useState(attributesMost);
  if (shown.length === 0 && !isAlways) return null;
  return (
    <section>
      {title === '' ? null : <h3>{title}</h3>}
      <ul class="attributes">
        {shown.slice(0, most).map((attribute) => (
          <Row key={attribute.key} attribute={attribute} pattern={pattern} groupHref={groupLink(attribute.key)} />
        ))}
        <More shown={most} all={shown.length} show={setMost} />
      </ul>
    </section>
  );
}

/** Nearly all spans have fewer. Those of agents can have 10,000. */
const attributesMost = 200;

/** A stack trace is what people open a failed span for, so it comes first. */
function inOrder(attributes: readonly Attribute[], pattern: RegExp | null): Attribute[] {
  const rank = ({ key }: Attribute): string => `${/stack_?trace$/i.test(key) ? 0 : 1}${key}`;
  return attributes
    .filter(({ key, value }) => pattern === null || pattern.test(`${key} ${value}`))
    .toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1));
}

interface RowProps {
  readonly attribute: Attribute;
  readonly pattern: RegExp | null;
  readonly groupHref: string;
}

function Row({ attribute, pattern, groupHref }: RowProps) {
  const { key, value, isString } = attribute;
  const json = useMemo(() => JsonText.of(value), [value]);
  const [isFolded, setIsFolded] = useState(json !== null && isShortList(json));
  const [isAsSent, setIsAsSent] = useState(false);
  const isTree = json?.hasParts(whole) === true;
  const query = isTree && !isString ? partQuery(attribute, json, whole, 0) : textQuery(key, value, isString);
  return (
    <li>
      {isTree ? (
        <div class="name">
          <button class="fold" aria-expanded={!isFolded} onClick={() => setIsFolded(!isFolded)}>
            <bdi class="quiet">{key}</bdi>
          </button>
          {isFolded ? null : (
            <button class="bare" aria-pressed={isAsSent} onClick={() => setIsAsSent(!isAsSent)}>
              as text
            </button>
          )}
        </div>
      ) : (
        <div class="name quiet">
          <bdi>{key}</bdi>
        </div>
      )}
      {isFolded && json !== null ? (
        <bdi class="value in-short">{previewOf(json, whole)}</bdi>
      ) : (
        <div class={isTree ? 'value tree' : 'value'}>
          {isTree && !isAsSent ? (
            <Structure
              key={pattern?.source}
              json={json}
              pattern={pattern}
              queryOf={(of, part, depth) => partQuery(attribute, of, part, depth)}
            />
          ) : (
            <Text name={key} text={value} pattern={pattern} />
          )}
        </div>
      )}
      <span class="uses">
        {value.length > findMost ? null : (
          <button onClick={() => replaceParameters({ find: `${key}=${value}` })}>find here</button>
        )}
        <a href={formatUrl({ path: '/ui/', parameters: { q: query } })}>search everywhere</a>
        <a href={groupHref} title={`Which values of ${key} are slow or fail, among spans that do the same`}>
          group by
        </a>
        <button onClick={() => void copyToClipboard(value, key)}>copy</button>
      </span>
    </li>
  );
}

/** `["stop"]` needs no lines of its own. */
const isShortList = (json: JsonText): boolean =>
  json.signOf(whole) === '[' && json.text.length < 60 && !json.partsOf(whole).some((part) => json.hasParts(part));

/** Longer texts do not fit into an address. */
const findMost = 1_000;
