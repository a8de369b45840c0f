"""The tables and pages in the folder of a study."""

from distopt.system.files.generated import GeneratedFile

PAGE = GeneratedFile("study.html", r".{,1000}<title>[^<]* · distopt</title>")
MARKDOWN = GeneratedFile("study.md", r"# .*The settings were chosen by distopt tune")
TABLES = {
    "workloads": GeneratedFile("workloads.csv", "workload,optimizer,time_to_target_s,time_to_target_s_low,"),
    "ranking": GeneratedFile("ranking.csv", "optimizer,score,fastest_share,reached_share,"),
    "races": GeneratedFile("races.csv", "optimizer,other,workloads,(pairs,)?speed_ratio,"),
    "tiers": GeneratedFile("tiers.csv", "cluster,optimizer,tier,slowdown,slowdown_low,"),
    "findings": GeneratedFile("findings.csv", "workload,kind,optimizer,words"),
}
