/** Renders JSON as a collapsible tree. Each node can be copied, or used to search all traces. */
import { useMemo, useState } from 'preact/hooks';
import { copyToClipboard } from '../../shell/clipboard.ts';
import { findJsonMatches } from './filter.ts';
import { JsonIndex, jsonLiteralPattern, rootNode } from './json-index.ts';
import { TextValue } from './text-value.tsx';
import { ShowMore } from './show-more.tsx';
import { formatJsonPreview } from './preview.ts';
import { needsMultipleRows, getAutoExpandedNodes, itemsPerPage } from './auto-expand.ts';

export interface JsonTreeProps {
  readonly json: JsonIndex;
  /**
   * The search filter, which expands matching nodes and hides the rest. Callers must change the element's `key` when
   * the pattern changes, to reset the expansion state.
   */
  readonly pattern: RegExp | null;
  /** Returns a link to spans with the same value. `depth` is the number of JSON strings that this JSON is nested in. */
  readonly buildLink: ((json: JsonIndex, node: number, depth: number) => string) | undefined;
  readonly depth?: number;
}

interface TreeContext extends Required<JsonTreeProps> {
  /** Null if all nodes are visible. */
  readonly visible: ReadonlySet<number> | null;
  readonly open: ReadonlySet<number>;
  readonly toggle: (node: number) => void;
}

export function JsonTree({ json, pattern, buildLink, depth = 0 }: JsonTreeProps) {
  const matches = useMemo(() => (pattern === null ? null : findJsonMatches(json, pattern)), [json, pattern]);
  const [open, setOpen] = useState<ReadonlySet<number>>(
    () => matches?.open ?? new Set(getAutoExpandedNodes(json, rootNode)),
  );
  const toggle = (node: number): void => {
    const nextOpenNodes = new Set(open);
    if (!nextOpenNodes.delete(node))
      for (const descendant of getAutoExpandedNodes(json, node)) nextOpenNodes.add(descendant);
    setOpen(nextOpenNodes);
  };
  return (
    <>
      <ChildList
        tree={{ json, pattern, buildLink, depth, visible: matches?.visible ?? null, open, toggle }}
        node={rootNode}
      />
      {json.isTruncated ? <p class="quiet">The SDK truncated this value.</p> : null}
    </>
  );
}

interface NodeProps {
  readonly tree: TreeContext;
  readonly node: number;
}

function ChildList({ tree: { json, visible }, tree, node }: NodeProps) {
  const [visibleCount, setVisibleCount] = useState(itemsPerPage);
  const entries = useMemo(() => {
    const allEntries = json.getChildren(node).map((child, index) => ({ child, index }));
    const matchingEntries = visible === null ? allEntries : allEntries.filter(({ child }) => visible.has(child));
    // If only the parent's key matched, show all of its children.
    return matchingEntries.length === 0 ? allEntries : matchingEntries;
  }, [json, visible, node]);
  return (
    <ul class="parts">
      {entries.slice(0, visibleCount).map(({ child, index }) => (
        <TreeNode key={child} tree={tree} node={child} name={json.getKey(child) ?? `${index}`} />
      ))}
      <ShowMore visibleCount={visibleCount} totalCount={entries.length} onChange={setVisibleCount} />
    </ul>
  );
}

function TreeNode({ tree, node, name }: NodeProps & { readonly name: string }) {
  const { json, pattern, buildLink, depth } = tree;
  const hasChildren = json.hasChildren(node);
  const isOpen = tree.open.has(node);
  const preview = hasChildren ? formatJsonPreview(json, node) : json.getText(node, maxPreviewChars);
  const isString = json.getFirstChar(node) === '"';
  return (
    <li>
      <div class="part">
        {hasChildren || needsMultipleRows(preview) ? (
          <button class="fold" aria-expanded={isOpen} onClick={() => tree.toggle(node)}>
            <bdi class="quiet">{name}</bdi> {isOpen ? null : <bdi>{preview}</bdi>}
          </button>
        ) : (
          <>
            <bdi class="quiet">{name}</bdi>{' '}
            {isString && jsonLiteralPattern.test(preview) ? (
              `"${preview}"`
            ) : (
              <TextValue name={name} text={preview} pattern={pattern} />
            )}
          </>
        )}
        <span class="uses">
          <button onClick={() => void copyToClipboard(json.getText(node), name)}>Copy</button>
          {buildLink === undefined ? null : <a href={buildLink(json, node, depth)}>Search traces</a>}
        </span>
      </div>
      {isOpen ? (
        hasChildren ? (
          <ChildList tree={tree} node={node} />
        ) : (
          <ExpandedString tree={tree} node={node} name={name} />
        )
      ) : null}
    </li>
  );
}

/** Enough to fill a row. */
const maxPreviewChars = 200;

/** A long string, which may itself contain JSON. */
function ExpandedString({
  tree: { json, pattern, buildLink, depth },
  node,
  name,
}: NodeProps & { readonly name: string }) {
  const text = useMemo(() => json.getText(node), [json, node]);
  const nestedJson = useMemo(() => JsonIndex.parse(text), [text]);
  return nestedJson === null ? (
    <TextValue name={name} text={text} pattern={pattern} />
  ) : (
    <JsonTree json={nestedJson} pattern={pattern} buildLink={buildLink} depth={depth + 1} />
  );
}
