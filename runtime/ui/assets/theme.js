// @ts-check
// Sets the reader's choices before anything is drawn. The only script that runs before the page.
for (const name of ["theme", "rows"]) {
  try {
    const value = localStorage.getItem(`tepui-${name}`);
    if (value) document.documentElement.dataset[name] = value;
  } catch {
    // Without storage, the page looks as the system asks for.
  }
}
