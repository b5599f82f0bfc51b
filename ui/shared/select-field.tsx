/** A labeled drop-down list. */
import { useId } from 'preact/hooks';

interface SelectFieldProps {
  readonly label: string;
  /** A value that is not among the options, such as one from the URL, is added to them. */
  readonly value: string;
  readonly options: readonly (readonly [value: string, label: string])[];
  readonly onChange: (value: string) => void;
}

export function SelectField({ label, value, options, onChange }: SelectFieldProps) {
  const id = useId();
  const labels = new Map(options);
  if (!labels.has(value)) labels.set(value, value);
  return (
    <div class="select-field">
      <label htmlFor={id}>{label}</label>
      <select id={id} value={value} onChange={({ currentTarget }) => onChange(currentTarget.value)}>
        {Array.from(labels, ([option, text]) => (
          <option key={option} value={option}>
            {text}
          </option>
        ))}
      </select>
    </div>
  );
}
