using System.CommandLine;
using System.Globalization;
using System.Text.Json;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Protocol.Rules;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Commands;

/// <summary>
/// The <c>divco-server replay</c> command: repeats the decisions of a sweep, or simulates another stopping rule or search method.
/// </summary>
internal static class ReplayCommand
{
    private const string None = "none";

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };
    private static readonly Argument<string> _file = new("file")
    {
        Description = $"Path of {DecisionFile.Name} in a sweep's results",
    };
    private static readonly Option<string?> _rule = new("--with")
    {
        Description = "Stopping rule to try, such as asha,eta=4 or none",
    };
    private static readonly Option<string?> _method = new("--method")
    {
        Description = "Search method to try, such as random",
    };
    private static readonly Option<string> _output = OfflineCommand.Output();

    public static Command Create() =>
        new Command(
            "replay",
            "Repeat the decisions of a sweep and compare them, or try another stopping rule or search method on its curves."
        )
        {
            _file,
            _rule,
            _method,
            _output,
        }.WithAction(Run);

    private static void Run(ParseResult parsed, CancellationToken cancel)
    {
        List<SweepEvent> events;
        try
        {
            events = [.. DecisionFile.Read(parsed.GetValue(_file)!).TakeWhile(_ => !cancel.IsCancellationRequested)];
        }
        catch (InvalidDataException e)
        {
            throw new OfflineException(e.Message, e);
        }

        if (events.Count == 0 || events[0].Spec is not { } first)
        {
            throw new OfflineException(
                "this sweep can't be replayed: it was submitted to an earlier release, which didn't record decisions"
            );
        }

        var isJson = parsed.GetValue(_output) == "json";
        var (rule, method) = (parsed.GetValue(_rule), parsed.GetValue(_method));
        if (rule is null && method is null)
        {
            Show(SweepReplay.Check(events), isJson);
            return;
        }

        var spec = events.FindLast(one => one.Spec is not null)!.Spec!;
        var terminate = rule is null ? spec.EarlyTerminate : ParseRule(rule);
        Check(first, terminate, method);
        Show(WhatIf.FromRecording(events), WhatIf.Simulate(events, terminate, method), isJson);
    }

    /// <summary>Parses a rule as users type it: the type, then its fields, such as <c>asha,eta=4</c>.</summary>
    internal static EarlyTerminate? ParseRule(string text)
    {
        var parts = text.Split(',', StringSplitOptions.TrimEntries);
        if (parts is [None])
        {
            return null;
        }

        var rule = new EarlyTerminate { Type = parts[0], Eta = 3 };
        foreach (var part in parts.Skip(1))
        {
            var (name, number) =
                part.Split('=') is [var key, var value]
                && int.TryParse(value, NumberStyles.None, CultureInfo.InvariantCulture, out var whole)
                    ? (key, whole)
                    : (part, 0);
            _ = (name, number) switch
            {
                ("eta", > 0) => rule.Eta = number,
                ("min_steps", > 0) => rule.MinSteps = number,
                _ => throw new OfflineUsageException(
                    $"--with {text}: unknown field '{part}'; expected eta=N or min_steps=N"
                ),
            };
        }

        return rule;
    }

    private static void Check(SweepSpec recorded, EarlyTerminate? rule, string? method)
    {
        var spec = recorded.Clone();
        spec.EarlyTerminate = rule;
        spec.ClearOrder();
        if (method is not null)
        {
            spec.Method = method;
        }

        if (SweepSpecRules.Check(spec) is { Count: > 0 } violations)
        {
            throw new OfflineUsageException(violations.Select(violation => violation.ToString()));
        }
    }

    private static void Show(SweepReplay.Outcome outcome, bool isJson)
    {
        Console.Out.WriteLine(
            isJson
                ? JsonSerializer.Serialize(
                    new
                    {
                        alike = outcome.Turn is null,
                        outcome.Decisions,
                        outcome.Turn,
                        outcome.Written,
                        outcome.Again,
                        release = Product.Version,
                    },
                    _json
                )
            : outcome.Turn is null ? $"{outcome.Decisions} decisions are the same as recorded"
            : $"{outcome.Decisions} decisions are the same as recorded; the next one differs (turn {outcome.Turn} in {DecisionFile.Name})\n  recorded  {Or(outcome.Written)}\n  now       {Or(outcome.Again)}   (release {Product.Version})"
        );
        if (outcome.Turn is not null)
        {
            throw new OfflineException($"turn {outcome.Turn} of {DecisionFile.Name} differs in this release");
        }

        static string Or(string decision) => decision.Length > 0 ? decision : "no decision";
    }

    private static void Show(WhatIf was, WhatIf would, bool isJson)
    {
        if (isJson)
        {
            Console.Out.WriteLine(JsonSerializer.Serialize(new { was, would }, _json));
            return;
        }

        Console.Out.WriteLine("           trials      steps   best trial   value        overall best trial started as");
        Console.Out.WriteLine(Row("recorded", was));
        Console.Out.WriteLine(Row("simulated", would));
        if (would.CutShort > 0)
        {
            Console.Out.WriteLine(
                $"{would.CutShort} of the trials would have trained further than recorded; they count with their last recorded value"
            );
        }
    }

    private static string Row(string name, WhatIf one) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{name, -9}{one.Trials, 8}{one.Steps, 11}{one.Best?.ToString(CultureInfo.InvariantCulture) ?? "-", 13}   {one.Value?.ToString("G4", CultureInfo.InvariantCulture) ?? "-", -13}{(one.BestBegun is { } begun ? $"number {begun}" : "-")}"
        );
}
