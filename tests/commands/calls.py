"""Calls of a command that let its errors through."""

import argparse


def call(command, *arguments) -> int:
    parser = argparse.ArgumentParser()
    command.add_arguments(parser)
    return command.main(parser.parse_args([str(argument) for argument in arguments]))
