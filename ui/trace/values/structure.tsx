/** A map, a list or a JSON text as a tree. Each part of it can be folded, copied, and searched everywhere. */
import { useMemo, useState } from 'preact/hooks';
import { formatUrl } from '../../router.ts';
import { copyToClipboard } from '../../shell/clipboard.ts';
import { foundIn } from './filter.ts';
import { JsonText, knownWord, whole } from './json-text.ts';
import { Text } from './long-text.tsx';
import { More } from './more.tsx';
import { previewOf } from './preview.ts';
import { isLong, openedWith, partsMost } from './unfolded.ts';

interface StructureProps {
  readonly json: JsonText;
  /** What the reader looks for: it opens where it is found, and hides the rest. The key of the element must change with it. */
  readonly pattern: RegExp | null;
  /** The query for all spans that say the same there. `depth`: in how many other JSON texts this one is. */
  readonly queryOf: (json: JsonText, value: number, depth: number) => string;
  readonly depth?: number;
}

interface Tree extends Required<StructureProps> {
  /** null: everything. */
  readonly kept: ReadonlySet<number> | null;
  readonly open: ReadonlySet<number>;
  readonly toggle: (value: number) => void;
}

export function Structure({ json, pattern, queryOf, depth = 0 }: StructureProps) {
  const found = useMemo(() => (pattern === null ? null : foundIn(json, pattern)), [json, pattern]);
  const [open, setOpen] = useState<ReadonlySet<number>>(() => found?.open ?? new Set(openedWith(json, whole)));
  const toggle = (value: number): void => {
    const next = new Set(open);
    if (!next.delete(value)) for (const one of openedWith(json, value)) next.add(one);
    setOpen(next);
  };
  return (
    <>
      <Parts tree={{ json, pattern, queryOf, depth, kept: found?.kept ?? null, open, toggle }} value={whole} />
      {json.isCut ? <p class="quiet">The sender cut off the rest.</p> : null}
    </>
  );
}

interface PartProps {
  readonly tree: Tree;
  readonly value: number;
}

function Parts({ tree: { json, kept }, tree, value }: PartProps) {
  const [most, setMost] = useState(partsMost);
  const places = useMemo(() => {
    const all = json.partsOf(value).map((part, index) => ({ part, index }));
    const found = kept === null ? all : all.filter(({ part }) => kept.has(part));
    // Where only a key was found, everything below it is shown.
    return found.length === 0 ? all : found;
  }, [json, kept, value]);
  return (
    <ul class="parts">
      {places.slice(0, most).map(({ part, index }) => (
        <Part key={part} tree={tree} value={part} name={json.keyOf(part) ?? `${index}`} />
      ))}
      <More shown={most} all={places.length} show={setMost} />
    </ul>
  );
}

function Part({ tree, value, name }: PartProps & { readonly name: string }) {
  const { json, pattern, queryOf, depth } = tree;
  const hasParts = json.hasParts(value);
  const isOpen = tree.open.has(value);
  const beginning = hasParts ? previewOf(json, value) : json.textOf(value, previewMost);
  const isText = json.signOf(value) === '"';
  return (
    <li>
      <div class="part">
        {hasParts || isLong(beginning) ? (
          <button class="fold" aria-expanded={isOpen} onClick={() => tree.toggle(value)}>
            <bdi class="quiet">{name}</bdi> {isOpen ? null : <bdi>{beginning}</bdi>}
          </button>
        ) : (
          <>
            <bdi class="quiet">{name}</bdi>{' '}
            {isText && knownWord.test(beginning) ? (
              `"${beginning}"`
            ) : (
              <Text name={name} text={beginning} pattern={pattern} />
            )}
          </>
        )}
        <span class="uses">
          <button onClick={() => void copyToClipboard(json.textOf(value), name)}>copy</button>
          <a href={formatUrl({ path: '/ui/', parameters: { q: queryOf(json, value, depth) } })}>search everywhere</a>
        </span>
      </div>
      {isOpen ? hasParts ? <Parts tree={tree} value={value} /> : <Inner tree={tree} value={value} name={name} /> : null}
    </li>
  );
}

/** Enough to fill a row. */
const previewMost = 200;

/** A long text, which can be JSON itself. */
function Inner({ tree: { json, pattern, queryOf, depth }, value, name }: PartProps & { readonly name: string }) {
  const text = useMemo(() => json.textOf(value), [json, value]);
  const inner = useMemo(() => JsonText.of(text), [text]);
  return inner === null ? (
    <Text name={name} text={text} pattern={pattern} />
  ) : (
    <Structure json={inner} pattern={pattern} queryOf={queryOf} depth={depth + 1} />
  );
}
