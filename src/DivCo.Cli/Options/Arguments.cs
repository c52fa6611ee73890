using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using System.Numerics;
using System.Text.RegularExpressions;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Options;

/// <summary>Arguments and options that several commands have.</summary>
internal static class Arguments
{
    private const string NoSweepOrTrial =
        $"not a valid id; expected <sweep> ({SweepId.Allowed}) or <sweep>/<index>; a folder goes into --results";

    public static readonly Option<Uri> Server = new("--server")
    {
        Description = "Address of any server in the cluster; DIVCO_SERVER sets the default",
        HelpName = "address",
        Recursive = true,
        CustomParser = result => Address(result, result.Tokens.Single().Value),
        DefaultValueFactory = result => Address(result, ServerVariable ?? ClusterClient.UsualServer),
    };

    public static readonly Option<string?> Authority = new("--ca")
    {
        Description =
            "PEM file of the certificate authority to trust; DIVCO_CA sets the default. The API token is read from DIVCO_TOKEN",
        HelpName = "file",
        Recursive = true,
        DefaultValueFactory = _ => Environment.GetEnvironmentVariable("DIVCO_CA"),
    };

    public static readonly Option<OutputFormat> Output = new Option<OutputFormat>("--output", "-o")
    {
        Description = "text or json; with json, the last line is a single object",
        HelpName = "format",
        Recursive = true,
    }.Must(text => text is "text" or "json", "must be text or json");

    public static readonly Option<OutputFormat> MessageFormat = new Option<OutputFormat>("--message-format")
    {
        Description = "text or json; with json, each error, warning and notice is one object on standard error",
        HelpName = "format",
        Recursive = true,
    }.Must(text => text is "text" or "json", "must be text or json");

    public static readonly Argument<string> File = new("file") { Description = "Sweep file (YAML)" };

    public static readonly Argument<string> Source = new("file")
    {
        Description =
            "Sweep file (YAML); or a folder of images, with the settings of divco init; or fields in braces, such as '{dataset: {name: modes}}'; or a trial such as photos/3, to train it longer with --set steps=N",
    };

    public static readonly Option<string?> InputHalf = new Option<string?>("--input-half")
    {
        Description = "Each image file holds a pair side by side, and this half is the input",
    }.AcceptOnlyFromAmong(ImagePatterns.Left, ImagePatterns.Right);

    public static readonly Option<string[]> Set = Assignments(
        "Change a field, such as steps=2000, resources.workers=2 or 'parameters.tau=[0.1, 1]'; the value is YAML, and null removes the field; can be repeated"
    );

    public static readonly Argument<string?> Field = new("field")
    {
        Description = "Field or group, such as trial.tau, tau or limits (default: all)",
        Arity = ArgumentArity.ZeroOrOne,
    };
    public static readonly Argument<string> Sweep = Checked(
        "sweep",
        "Id of a sweep",
        SweepId.IsValid,
        $"not a valid sweep id; use {SweepId.Allowed}"
    );
    public static readonly Argument<string> Trial = Checked(
        "trial",
        "Id of a trial: <sweep>/<index>",
        id => TrialId.TryParse(id, out _),
        "not a valid trial id; expected <sweep>/<index>"
    );
    public static readonly Argument<string> SweepOrTrial = Checked(
        "id",
        "Id of a sweep, or <sweep>/<index> for a trial",
        IsSweepOrTrial,
        NoSweepOrTrial
    );
    public static readonly Argument<string[]> SweepsOrTrials = new("id")
    {
        Description = "Ids of sweeps, or <sweep>/<index> for a trial",
        Arity = ArgumentArity.OneOrMore,
        Validators = { result => CheckEach(result, IsSweepOrTrial, NoSweepOrTrial) },
    };
    public static readonly Option<bool> Follow = new("--follow", "-f")
    {
        Description = "Keep printing new lines until the trial has ended; Ctrl-C detaches",
    };
    public static readonly Option<bool> TrustCode = new("--trust-code")
    {
        Description =
            "Run a sweep whose code, arguments, stored files or state aren't yours, such as a downloaded one; divco remembers that you trust them",
    };
    public static readonly Option<string?> Networks = new("--networks")
    {
        Description =
            "Folder with the assembly of your own TorchSharp networks, whose code then runs in divco (default: DIVCO_NETWORKS)",
        HelpName = "folder",
    };
    public static readonly Option<bool> Confirm = new("--confirm")
    {
        Description = "After the search, test with new seeds whether the winner beats the baseline or the runner-up",
    };

    public static readonly Option<bool> Verbose = new("--verbose")
    {
        Description =
            "Also print the data, the loop's summary, all metrics and the table of trials; DIVCO_VERBOSE=1 sets the default",
        DefaultValueFactory = _ => Environment.GetEnvironmentVariable("DIVCO_VERBOSE") == "1",
    };

    public static readonly Option<bool> Inexact = new("--inexact")
    {
        Description =
            "Continue or recompute a trial even if other hardware, code or data give other bits than it had; the result is marked as inexact",
    };

    public static readonly Argument<int> Step = new("step") { Description = "Number of a step, counted from 1" };

    public static readonly Argument<string> Checkpoint = new("checkpoint")
    {
        Description =
            "Checkpoint folder, <sweep>/<index> for a trial, or <sweep> for its best trial; both mean its best checkpoint; add @last, or @<step> for any step, which is recomputed if it has no checkpoint",
    };

    public static readonly Option<int> Processes = Count("--processes", "Server processes to start", 64, 1);
    public static readonly Option<DeviceChoice?> Devices = new("--devices")
    {
        Description =
            "Devices of each process, such as cpu:2 or cuda:0,1; or cpu, gpu or all to divide among the processes (default: as many as the sweep can use)",
        HelpName = "devices",
        CustomParser = result =>
        {
            var text = result.Tokens.Single().Value;
            var devices = DeviceChoice.Parse(text);
            if (devices is null)
            {
                result.AddError($"--devices {text}: {DeviceChoice.Explain(text)}");
            }
            else if (devices is { IsDefinite: true, Count: 0 })
            {
                result.AddError($"--devices {text}: must name at least one device");
            }

            return devices;
        },
    };

    public static readonly Option<DeviceChoice?> OneDevice = new("--devices")
    {
        Description =
            "A GPU, such as cuda:1, or CPU threads, such as cpu:4 (default: the first GPU, or all cores if there is none)",
        HelpName = "devices",
        CustomParser = Devices.CustomParser,
    };

    public static readonly Option<bool> Here = new("--here")
    {
        Description =
            "Show this machine instead of a cluster: its driver, and a test of each GPU for the built-in tasks and for your own loops",
    };

    public static readonly Option<int?> Port = Number(
        "--port",
        "Port of the pages in the browser, for example for an SSH tunnel (default: any free one)",
        "port",
        0,
        (int)ushort.MaxValue
    );

    public static readonly Option<string?> AllowedHosts = new Option<string?>("--allowed-hosts")
    {
        Description = Board.AllowedHosts.Help,
        HelpName = "names",
    }.Must(names => Regex.IsMatch(names, Board.AllowedHosts.Pattern), Board.AllowedHosts.Rule);

    public const string UsualResults = "results";

    public static readonly Option<string> Results = new("--results")
    {
        Description = "Results folder, with specs, checkpoints, pictures and metrics",
        HelpName = "folder",
        DefaultValueFactory = _ => UsualResults,
    };

    public static readonly Option<string?> Id = new Option<string?>("--id")
    {
        Description =
            "Id of the sweep, and name of its folder (default: find the sweep by its name, settings, code and data)",
        HelpName = "id",
    }.Must(SweepId.IsValid, $"must be {SweepId.Allowed}");

    public static readonly Option<bool> Resume = new("--resume")
    {
        Description =
            "Return the finished sweep with the same code and data, or give it more steps or trials; see docs/reuse.md",
    };

    public static readonly Option<string?> ResumeId = new Option<string?>("--resume-id")
    {
        Description = "Continue the sweep with this id, even if the code or the data have changed",
        HelpName = "id",
    }.Must(SweepId.IsValid, $"must be the id of a sweep ({SweepId.Allowed}); for a checkpoint, set start_from");

    public static readonly Option<bool> NoResume = new("--no-resume")
    {
        Description = "Train anew, even if the earlier sweep is unfinished; nothing is deleted",
    };

    public static readonly Option<string?> Tag = new("--tag")
    {
        Description = "Show only sweeps with this tag in their metadata",
        HelpName = "tag",
    };
    public static readonly Option<string?> Owner = new("--owner")
    {
        Description = "Show only sweeps that this user has submitted",
        HelpName = "user",
    };
    public static readonly Option<string?> SweepState = new Option<string?>("--state")
    {
        Description = $"Show only sweeps in this state: {ListSweepStates()}",
        HelpName = "state",
    }.Must(name => States.FindOfSweep(name) is not null, $"must be one of {ListSweepStates()}");
    public static readonly Option<bool> Yes = new("--yes", "-y") { Description = "Delete without confirmation" };

    public static readonly Option<string?> ServerPath = new("--server-path")
    {
        Description = "For tests: the program to start as a server (default: divco itself)",
        Hidden = true,
    };

    public static readonly Option<string?> Dataset = new("--dataset")
    {
        Description = "Folder of the images that the trial was trained on (default: where its sweep has them)",
        HelpName = "folder",
    };

    public static readonly Option<string?> OutputDirectory = new("--output-dir")
    {
        Description = "Output folder, new or empty (default: named after the command)",
        HelpName = "folder",
    };

    public static readonly Option<string> CertificateFolder = new("--to")
    {
        Description = "Folder for the .crt and .key files of ca, silo and api; an existing ca is reused",
        HelpName = "folder",
        DefaultValueFactory = _ => "certs",
    };
    public static readonly Option<string[]> Hosts = new Option<string[]>("--host")
    {
        Description = "Host name or IP address of a server; can be repeated, localhost is always included",
        HelpName = "host",
    }.Must(host => Uri.CheckHostName(host) != UriHostNameType.Unknown, "must be a host name or an IP address");

    public static readonly Option<int> Days = Count("--days", "Days until the certificates expire", 3650, 365);
    public static readonly Argument<string?> TokenName = new("name")
    {
        Description = "Name of the user; without it, the limits are those of --team",
        Arity = ArgumentArity.ZeroOrOne,
        Validators = { result => CheckEach(result, SweepId.IsValid, $"not a valid name; use {SweepId.Allowed}") },
    };
    public static readonly Option<AccessRole> Role = new Option<AccessRole>("--role")
    {
        Description = "viewer (read only), submitter (submit sweeps and change their own) or operator (everything)",
        HelpName = "role",
        DefaultValueFactory = _ => AccessRole.Submitter,
    }.Must(role => AccessToken.ParseRole(role) is not null, "must be viewer, submitter or operator");

    public static readonly Option<int> TokenDays = Count(
        "--days",
        "Days until the token expires (default: never)",
        3650
    );
    public static readonly Option<string?> TokenTeam = new Option<string?>("--team")
    {
        Description =
            "Team of the user, or none; its members share its limits, and it appears on sweeps and in metrics",
        HelpName = "team",
    }.Must(SweepId.IsValid, $"must be {SweepId.Allowed}");
    public static readonly Option<string?> MaxPriority = Limit(
        "--max-priority",
        "Highest resources.priority of the user or the team, or none for the default: the team's, or else 0",
        -1000,
        1000
    );
    public static readonly Option<string?> MaxDevices = Limit(
        "--max-devices",
        "Most devices that the user or the team may use at a time, or none for no limit",
        0,
        1_000_000
    );
    public static readonly Argument<string> CordonName = new("name")
    {
        Description =
            "A server or a device, as divco devices prints it; in Kubernetes, a server has the name of its pod",
    };
    public static readonly Option<string?> CordonReason = new("--reason")
    {
        Description = "Why it's out of service, which every user can read",
        HelpName = "text",
    };
    public static readonly Option<bool> Lift = new("--lift") { Description = "Put it back into service" };
    public static readonly Option<string> TokenFile = new("--file")
    {
        Description = "Token file of the servers, which contains only hashes",
        HelpName = "file",
        DefaultValueFactory = _ => "tokens",
    };

    /// <summary>Returns whether the user named a server, with --server or DIVCO_SERVER.</summary>
    public static bool NamesServer(ParseResult arguments) =>
        arguments.GetResult(Server) is { Implicit: false } || ServerVariable is not null;

    private static string? ServerVariable =>
        Environment.GetEnvironmentVariable("DIVCO_SERVER") is { Length: > 0 } address ? address : null;

    /// <summary>Returns true if the user has written an option, even with its default value.</summary>
    public static bool IsGiven(this ParseResult arguments, Option option) =>
        arguments.GetResult(option) is { Implicit: false };

    /// <param name="fallback">The default. 0 if the command decides, or if the option is optional.</param>
    internal static Option<int> Count(string name, string description, int max, int fallback = 0, int min = 1) =>
        new(name)
        {
            Description = description,
            HelpName = "count",
            CustomParser = result => Parse(result, name, min, max),
            DefaultValueFactory = fallback == 0 ? null : _ => fallback,
        };

    internal static Option<string[]> Assignments(string description) =>
        new Option<string[]>("--set") { Description = description, HelpName = "field=value" }.Must(
            text => text.IndexOf('=', StringComparison.Ordinal) > 0,
            "must be FIELD=VALUE, such as steps=2000"
        );

    internal static Option<T?> Number<T>(string name, string description, string helpName, T min, T max)
        where T : struct, INumber<T> =>
        new(name)
        {
            Description = description,
            HelpName = helpName,
            CustomParser = result => Parse(result, name, min, max),
        };

    internal static Option<ulong?> Seed(string description) =>
        Number("--seed", description, "seed", ulong.MinValue, ulong.MaxValue);

    /// <summary>Creates an option whose value is one of two words. The first is the default.</summary>
    internal static Option<string> Either(string name, string description, string usual, string other) =>
        new Option<string>(name)
        {
            Description = description,
            HelpName = $"{usual}|{other}",
            DefaultValueFactory = _ => usual,
        }.Must(value => value == usual || value == other, $"must be {usual} or {other}");

    /// <summary>Adds a rule for the values of an option.</summary>
    /// <param name="rule">The end of the error message, after the option and the value.</param>
    internal static Option<T> Must<T>(this Option<T> option, Func<string, bool> holds, string rule)
    {
        option.Validators.Add(result =>
        {
            foreach (var token in result.Tokens.Where(token => !holds(token.Value)))
            {
                result.AddError($"{option.Name} {token.Value}: {rule}");
            }
        });
        return option;
    }

    private static Option<string?> Limit(string name, string description, int min, int max) =>
        new Option<string?>(name) { Description = description, HelpName = "number" }.Must(
            text => text == "none" || (int.TryParse(text, out var number) && number >= min && number <= max),
            $"must be a whole number from {min} to {max}, or none"
        );

    private static string ListSweepStates() => string.Join(", ", States.OfSweeps.Select(state => state.Describe()));

    private static T Parse<T>(ArgumentResult result, string name, T min, T max)
        where T : struct, INumber<T> => Parse(result.Tokens.Single().Value, result, name, min, max);

    private static T Parse<T>(string text, ArgumentResult result, string name, T min, T max)
        where T : struct, INumber<T>
    {
        if (!T.TryParse(text, NumberStyles.Float, null, out var number) || !(number >= min && number <= max))
        {
            result.AddError($"{name} {text}: must be a {(min is double ? "" : "whole ")}number from {min} to {max}");
        }

        return number;
    }

    private static Argument<string> Checked(
        string name,
        string description,
        Func<string, bool> holds,
        string otherwise
    ) => new(name) { Description = description, Validators = { result => CheckEach(result, holds, otherwise) } };

    private static void CheckEach(ArgumentResult result, Func<string, bool> holds, string otherwise)
    {
        foreach (var token in result.Tokens.Where(token => !holds(token.Value)))
        {
            result.AddError($"'{token.Value}' is {otherwise}");
        }
    }

    private static bool IsSweepOrTrial(string id) => SweepId.IsValid(id) || TrialId.TryParse(id, out _);

    private static Uri Address(ArgumentResult result, string text)
    {
        if (Uri.TryCreate(text, UriKind.Absolute, out var address) && address.Scheme is "http" or "https")
        {
            return address;
        }

        result.AddError($"'{text}' is not a server address; expected http://host:port");
        return new Uri(ClusterClient.UsualServer);
    }
}
