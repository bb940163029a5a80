"""Embeds the paragraphs of Markdown files with a pool of actors, and finds the one that answers a question.

usage: embed_text.py DIRECTORY QUESTION [--model NAME_OR_DIRECTORY] [--save FILE]

Each actor loads the model once. The agents need the package sentence-transformers; the script needs only NumPy.
"""

import argparse
from pathlib import Path

import numpy as np

import meseta

BATCH_SIZE = 32
MIN_WORDS = 10


def read_paragraphs(directory):
    """Returns the paragraphs of prose, without headings, tables and code."""
    texts = [path.read_text() for path in sorted(directory.rglob("*.md"))]
    blocks = [block for text in texts for prose in text.split("```")[::2] for block in prose.split("\n\n")]
    paragraphs = [block.split() for block in blocks if not block.lstrip().startswith(("#", "|"))]
    return [" ".join(words) for words in paragraphs if len(words) >= MIN_WORDS]


class Embedder:
    def __init__(self, model):
        from sentence_transformers import SentenceTransformer

        self.model = SentenceTransformer(model, local_files_only=Path(model).is_dir())

    def embed(self, texts):
        """Returns a vector of length 1 for each text. It changes no state, so a retry is harmless."""
        return self.model.encode(texts, normalize_embeddings=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("directory", type=Path)
    parser.add_argument("question")
    parser.add_argument("--model", default="sentence-transformers/all-MiniLM-L6-v2")
    parser.add_argument("--save", help="write the vectors to this .npy file")
    options = parser.parse_args()

    paragraphs = read_paragraphs(options.directory)
    with meseta.ClusterExecutor(name="embed", cpus=1, mem="2GB") as executor:
        embedders = executor.spawn(Embedder, options.model, replicas=2, restarts=3, retries=3)
        starts = range(0, len(paragraphs), BATCH_SIZE)
        futures = [embedders.embed(paragraphs[start : start + BATCH_SIZE]) for start in starts]
        vectors = np.concatenate([future.result() for future in futures])
        question = embedders.embed(options.question).result()

    if options.save:
        np.save(options.save, vectors)
    print(f"the best of {len(paragraphs)} paragraphs: {paragraphs[np.argmax(vectors @ question)]}")
