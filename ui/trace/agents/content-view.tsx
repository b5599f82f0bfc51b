/** Renders one piece of a transcript line. */
import { useMemo, useState } from 'preact/hooks';
import { quoteQueryString } from '../../search-box/query-syntax.ts';
import { JsonIndex } from '../values/json-index.ts';
import { TextValue } from '../values/text-value.tsx';
import { JsonTree } from '../values/json-tree.tsx';
import type { LineContent } from './agent-run.ts';

interface ContentViewProps {
  readonly content: LineContent;
  /** The search term to highlight. */
  readonly pattern: RegExp | null;
  readonly select: (spanId: string) => void;
}

export function ContentView(props: ContentViewProps) {
  const { content, pattern, select } = props;
  const { text } = content;
  // Null until the user expands or collapses the content.
  const [isOpenOverride, setIsOpenOverride] = useState<boolean | null>(null);
  const isOpen = isOpenOverride ?? (content.kind === 'fold' && pattern?.test(JSON.stringify(content)) === true);
  switch (content.kind) {
    case 'value':
      return <JsonValue text={text} pattern={pattern} />;
    case 'tool':
      return (
        <div>
          <b>
            <bdi>{content.name}</bdi>
          </b>{' '}
          {text === '' ? null : <TextValue name="" text={text} pattern={pattern} />}
        </div>
      );
    case 'fold':
      return (
        <>
          <button class="fold" aria-expanded={isOpen} onClick={() => setIsOpenOverride(!isOpen)}>
            <span class="quiet">{content.title}</span> {isOpen ? null : <bdi>{text}</bdi>}
          </button>
          {isOpen ? content.said.map((child, index) => <ContentView key={index} {...props} content={child} />) : null}
        </>
      );
    case 'image':
      return isOpen ? (
        <img src={content.source} alt="" />
      ) : (
        <button onClick={() => setIsOpenOverride(true)}>{text}</button>
      );
    case 'span':
      return (
        <button class="bare" onClick={() => select(content.spanId)}>
          {text}
        </button>
      );
    default:
      return (
        <div class={content.kind}>
          <TextValue name="" text={text} pattern={pattern} />
        </div>
      );
  }
}

const maxQueryChars = 200;

function JsonValue({ text, pattern }: { readonly text: string; readonly pattern: RegExp | null }) {
  const json = useMemo(() => JsonIndex.parse(text), [text]);
  return json === null ? null : (
    <JsonTree
      key={pattern?.source}
      json={json}
      pattern={pattern}
      buildQuery={(source, value) =>
        `text:${quoteQueryString(source.getText(source.getLeaves(value, 1)[0] ?? value, maxQueryChars))}`
      }
    />
  );
}
