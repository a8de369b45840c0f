"""`distopt export`: write a run's final model as a safetensors file."""

import argparse

from distopt.system.terminal import say

HELP = "write a run's final model as safetensors, with batch-norm statistics and preprocessing"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `distopt export`."""
    parser.add_argument("folder", metavar="DIR", help="the folder of a run")
    parser.add_argument(
        "--output", metavar="PATH", help="a file or folder; default: model.safetensors, huggingface or adapter in DIR"
    )
    parser.add_argument("--adapter", action="store_true", help="the LoRA adapter of model=hf alone, in peft's format")
    parser.add_argument("--gpt2", action="store_true", help="model=gpt as a folder that transformers loads as GPT-2")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--average", action="store_true", help="the average of the center, from evaluate.average")
    which.add_argument("--member", metavar="K", type=int, help="one member of an ensemble, from 0")
    parser.add_argument(
        "--trust-code", action="store_true", help="run the unpackaged code (module:attribute) that a foreign run names"
    )


def main(args: argparse.Namespace) -> int:
    """Export the model and print the file."""
    import sys

    from distopt.system import process

    process.set_up()
    from distopt.runs import results
    from distopt.trained.export import usage_of
    from distopt.trained.gpt2 import has_tokenizer
    from distopt.trained.run import TrainedRun

    run = TrainedRun.of(results.load(args.folder), args.trust_code)
    written = run.export(args.output, average=args.average, member=args.member, adapter=args.adapter, gpt2=args.gpt2)
    if not run.finished:
        say(f"warning: the run is {run.status}; this is the last model that it saved", file=sys.stderr)
    if args.gpt2 and not has_tokenizer(run):
        remedy = "for tools that read text, add that of your token files with tokenizer.save_pretrained"
        say(f"warning: {written} has no tokenizer, since the run learnt from tokens; {remedy}", file=sys.stderr)
    say(f"wrote {written}")
    if usage := usage_of(written):
        say(usage, file=sys.stderr)
    return 0
