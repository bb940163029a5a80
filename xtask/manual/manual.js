// Makes the copy button of a terminal session copy only the commands, without their prompts and their output.
for (const code of document.querySelectorAll("code.language-console")) {
  code.parentElement.querySelector(".clip-button")?.addEventListener("click", () => {
    const commands = [...code.textContent.matchAll(/^\$ ((?:.*\\\n)*.*)/gm)].map((match) => match[1]);
    // mdBook handles this click next, and causes the event.
    const replaceText = (event) => {
      event.clipboardData.setData("text/plain", commands.join("\n"));
      event.preventDefault();
    };
    document.addEventListener("copy", replaceText, { once: true });
  });
}
