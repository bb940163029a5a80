#!/bin/sh
# Installs PyTorch, a language model and the workflow tools that call Slurm into a directory. usage: research.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install a Python for all users without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
# Ray has no build for Python 3.15. Tasks run as other users, who may not have access to a Python on root's PATH.
micromamba create -q -y -p "$1/env" -c conda-forge python=3.14 pip
"$1/env/bin/pip" install -q torch==2.16.0 ray==2.61.0 'dask[distributed]' dask-jobqueue==0.9.0 submitit==1.5.4 parsl==2026.12.14 \
    psij-python==0.9.11 snakemake==9.27.2 snakemake-executor-plugin-slurm==2.8.0 lightning-fabric==2.6.6 jupyter-server

# For python/tests/nightly.py. Dask rejects a later cloudpickle, and httpcore2 2.19 fails if a timeout of the hub is very long.
"$1/env/bin/pip" install -q cloudpickle==3.1.2 pydantic==2.14.4 tqdm==4.70.2 urllib3==2.8.1 pytest==9.2.0 pytest-timeout==2.4.0 \
    httpcore2==2.18.5 httpx2==2.18.5 huggingface-hub==2.10.0 \
    scikit-learn==1.10.0 sentence-transformers==6.4.0 tokenizers==0.23.3 transformers==5.27.1
# The repository also has the same weights in several other formats.
"$1/env/bin/hf" download --quiet --local-dir="$1/all-MiniLM-L6-v2" --revision=1110a243fdf4706b3f48f1d95db1a4f5529b4d41 \
    sentence-transformers/all-MiniLM-L6-v2 model.safetensors config.json config_sentence_transformers.json modules.json \
    sentence_bert_config.json special_tokens_map.json tokenizer.json tokenizer_config.json 1_Pooling/config.json
# For xtask/manual/sandbox/lab_drill.py.
"$1/env/bin/hf" download --quiet --local-dir="$1/SmolLM2-135M-Instruct" --revision=12fd25f77366fa6b3b4b768ec3050bf629380bac \
    HuggingFaceTB/SmolLM2-135M-Instruct model.safetensors config.json generation_config.json tokenizer.json tokenizer_config.json \
    special_tokens_map.json
