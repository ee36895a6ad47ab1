/** The beginning of each page of the sample. */
export function pageHead(title: string): string {
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${title}</title>
<link rel="icon" href="data:,">
<style>
  :root { color-scheme: light dark; accent-color: #0f766e; }
  body { font: 16px/1.5 system-ui, sans-serif; max-width: 34rem; margin: 3rem auto; padding: 0 1rem; }
  form, .row { display: flex; flex-wrap: wrap; gap: 0.75rem; align-items: center; }
  textarea { width: 100%; }
  input, textarea, button { font: inherit; padding: 0.35rem 0.8rem; }
  section { margin: 1.5rem 0; padding: 0.25rem 1.25rem; border: 1px solid #8886; border-radius: 8px; }
  #error { color: light-dark(#b91c1c, #fca5a5); }
  progress { flex: 1; height: 1.5rem; }
</style>
<h1>${title}</h1>`;
}
