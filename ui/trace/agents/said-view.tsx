/** A part of what was said. */
import { useMemo, useState } from 'preact/hooks';
import { quote } from '../../search-box/query-syntax.ts';
import { JsonText } from '../values/json-text.ts';
import { Text } from '../values/long-text.tsx';
import { Structure } from '../values/structure.tsx';
import type { Said } from './agent-run.ts';

interface SaidProps {
  readonly said: Said;
  /** What the reader looks for. */
  readonly pattern: RegExp | null;
  readonly select: (spanId: string) => void;
}

export function SaidView(props: SaidProps) {
  const { said, pattern, select } = props;
  const { text } = said;
  // null: the reader has not used it.
  const [wanted, setWanted] = useState<boolean | null>(null);
  const isOpen = wanted ?? (said.kind === 'fold' && pattern?.test(JSON.stringify(said)) === true);
  switch (said.kind) {
    case 'value':
      return <Value text={text} pattern={pattern} />;
    case 'tool':
      return (
        <div>
          <b>
            <bdi>{said.name}</bdi>
          </b>{' '}
          {text === '' ? null : <Text name="" text={text} pattern={pattern} />}
        </div>
      );
    case 'fold':
      return (
        <>
          <button class="fold" aria-expanded={isOpen} onClick={() => setWanted(!isOpen)}>
            <span class="quiet">{said.title}</span> {isOpen ? null : <bdi>{text}</bdi>}
          </button>
          {isOpen ? said.said.map((one, index) => <SaidView key={index} {...props} said={one} />) : null}
        </>
      );
    case 'image':
      return isOpen ? <img src={said.source} alt="" /> : <button onClick={() => setWanted(true)}>{text}</button>;
    case 'span':
      return (
        <button class="bare" onClick={() => select(said.spanId)}>
          {text}
        </button>
      );
    default:
      return (
        <div class={said.kind}>
          <Text name="" text={text} pattern={pattern} />
        </div>
      );
  }
}

const charactersMost = 200;

function Value({ text, pattern }: { readonly text: string; readonly pattern: RegExp | null }) {
  const json = useMemo(() => JsonText.of(text), [text]);
  return json === null ? null : (
    <Structure
      key={pattern?.source}
      json={json}
      pattern={pattern}
      queryOf={(of, value) => `text:${quote(of.textOf(of.leavesOf(value, 1)[0] ?? value, charactersMost))}`}
    />
  );
}
