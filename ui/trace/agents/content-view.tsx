/** Renders one piece of a transcript line. */
import type { ComponentType } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { JsonIndex } from '../values/json-index.ts';
import { TextValue, type TextValueProps } from '../values/text-value.tsx';
import { JsonTree, type JsonTreeProps } from '../values/json-tree.tsx';
import type { LineContent } from './agent-run.ts';

/** Saved traces omit these features to stay small. */
export interface MessageFeatures extends Pick<JsonTreeProps, 'buildLink'> {
  readonly Markdown: ComponentType<TextValueProps>;
}

interface ContentViewProps {
  readonly content: LineContent;
  /** The search term to highlight. */
  readonly pattern: RegExp | null;
  readonly select: (spanId: string) => void;
  readonly features: MessageFeatures | undefined;
}

export function ContentView(props: ContentViewProps) {
  const { content, pattern, select, features } = props;
  const { Markdown = TextValue, buildLink } = features ?? {};
  const { text } = content;
  // Null until the user expands or collapses the content.
  const [isOpenOverride, setIsOpenOverride] = useState<boolean | null>(null);
  const isOpen = isOpenOverride ?? (content.kind === 'fold' && pattern?.test(JSON.stringify(content)) === true);
  switch (content.kind) {
    case 'markdown':
      return (
        <div>
          <Markdown name="" text={text} pattern={pattern} />
        </div>
      );
    case 'value':
      return <JsonValue text={text} pattern={pattern} buildLink={buildLink} />;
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

function JsonValue({ text, ...props }: { readonly text: string } & Pick<JsonTreeProps, 'pattern' | 'buildLink'>) {
  const json = useMemo(() => JsonIndex.parse(text), [text]);
  return json === null ? null : <JsonTree key={props.pattern?.source} json={json} {...props} />;
}
