"""The tables and pages in the folder of a study."""

from distopt.system.files.generated import GeneratedFile

FORMER = r"\d optimizers? took part\. On every workload each had "  # a sentence of the pages up to 0.11
PAGE = GeneratedFile("study.html", rf"<!doctype html>.*{FORMER}|.{{,1000}}<title>[^<]* · distopt</title>")
MARKDOWN = GeneratedFile("study.md", rf"# .*({FORMER}|The settings were chosen by distopt tune)")
TABLES = {
    "workloads": GeneratedFile("workloads.csv", "workload,optimizer,time_to_target_s,time_to_target_s_low,"),
    "ranking": GeneratedFile("ranking.csv", "optimizer,score,fastest_share,reached_share,"),
    "races": GeneratedFile("races.csv", "optimizer,other,workloads,(pairs,)?speed_ratio,"),
    "tiers": GeneratedFile("tiers.csv", "cluster,optimizer,tier,slowdown,slowdown_low,"),
    "findings": GeneratedFile("findings.csv", "workload,kind,optimizer,words"),
}
