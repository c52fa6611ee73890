using DivCo.Cluster.Options;

namespace DivCo.Cluster.Tests.Options;

public sealed class ServerConfigurationTests : IDisposable
{
    private static readonly Dictionary<string, string?> _noVariables = [];

    private readonly TemporaryFolder _folder = new();

    [Fact]
    public void Arguments_override_the_environment_and_the_default()
    {
        Dictionary<string, string?> environment = new()
        {
            ["DIVCO_SERVER_API_PORT"] = "4",
            ["DIVCO_SERVER_ADMIN_PORT"] = "5",
            ["DIVCO_SERVER_SILO_PORT"] = "",
            ["DIVCO_SERVER_INSECURE"] = "true",
            ["DIVCO_DATA"] = "there",
        };
        var configuration = new ServerConfiguration([new("api_port", "6")], environment);

        Assert.Empty(configuration.Errors);
        var settings = configuration.Settings;
        Assert.Equal(
            (6, 5, 7403, 7401),
            (settings.ApiPort, settings.AdminPort, settings.SiloPort, settings.ExchangePort)
        );
        Assert.Equal((true, false, "there"), (settings.Insecure, settings.Metrics, settings.Datasets));
        var printed = configuration
            .Print()
            .Split('\n')
            .Select(line => string.Join(' ', line.Split(' ', StringSplitOptions.RemoveEmptyEntries)))
            .ToList();
        Assert.Equal(Setting.All.Count, printed.Count);
        Assert.Contains("--api-port 6 --api-port", printed);
        Assert.Contains("--admin-port 5 DIVCO_SERVER_ADMIN_PORT", printed);
        Assert.Contains("--silo-port 7403 default", printed);
        Assert.Contains("--exchange-port 7401 default", printed);
        Assert.Contains("--tls (none) default", printed);
    }

    /// <summary>Each error says where the wrong value comes from, such as an environment variable.</summary>
    [Fact]
    public void Every_value_that_is_not_allowed_is_told_with_its_source()
    {
        Dictionary<string, string?> environment = new()
        {
            ["DIVCO_SERVER_ROLE"] = "boss",
            ["DIVCO_SERVER_ADMIN_PORT"] = "-1",
            ["DIVCO_SERVER_METRICS"] = "perhaps",
        };
        var errors = new ServerConfiguration(
            [new("api_port", "many"), new("name", ""), new("parent_pid", "0")],
            environment
        ).Errors;
        Assert.Equivalent(
            (string[])
                [
                    "--api-port many: must be from 0 to 65535",
                    "--name '': must be 1 to 63 characters from a-z, 0-9 and -",
                    "--parent-pid 0: must be the id of a process",
                    "DIVCO_SERVER_ADMIN_PORT=-1: must be from 0 to 65535",
                    "DIVCO_SERVER_METRICS=perhaps: must be true or false",
                    "DIVCO_SERVER_ROLE=boss: must be all, silo or gateway",
                ],
            errors,
            strict: true
        );
    }

    [Theory]
    [InlineData("DIVCO_SERVER_API_PROT", "DIVCO_SERVER_API_PORT")]
    [InlineData("DIVCO_SERVER_api_port", "DIVCO_SERVER_API_PORT")]
    [InlineData("DIVCO_SERVER_DATASETS", "DIVCO_DATA")]
    [InlineData("DIVCO_SERVER_COLOUR", "--help")]
    public void An_unknown_variable_is_an_error_that_names_the_nearest_one(string variable, string hint)
    {
        Dictionary<string, string?> environment = new()
        {
            [variable] = "1",
            ["DIVCO_SERVER"] = "https://a-client-s-setting",
        };
        Assert.Mentions(Assert.Single(new ServerConfiguration([], environment).Errors), variable, hint);
    }

    [Fact]
    public void A_secret_is_shown_neither_in_the_list_nor_in_an_error()
    {
        var configuration = new ServerConfiguration([new("redis", "host:6379,password=hunter2")], _noVariables);
        Assert.Contains("--redis", configuration.Print(), StringComparison.Ordinal);
        Assert.DoesNotContain("hunter2", configuration.Print(), StringComparison.Ordinal);
        configuration.AddError(nameof(ServerSettings.Redis), "is wrong");
        Assert.Equal(["--redis (secret): is wrong"], configuration.Errors);
    }

    [Fact]
    public void Beyond_loopback_a_server_needs_TLS_and_tokens_or_the_option_insecure()
    {
        var refused = Typed(("listen", "0.0.0.0"), ("advertise", "192.0.2.1"));
        Assert.Null(ServerOptionsRules.Resolve(refused));
        Assert.Contains("--insecure", Assert.Single(refused.Errors), StringComparison.Ordinal);

        Assert.True(
            ServerOptionsRules
                .Resolve(Typed(("listen", "0.0.0.0"), ("advertise", "192.0.2.1"), ("insecure", "true")))!
                .IsInsecure
        );

        var defaults = ServerOptionsRules.Resolve(Typed())!;
        Assert.False(defaults.IsInsecure);
        Assert.Equal("127.0.0.1", defaults.Listen.ToString());
        Assert.Equal("127.0.0.1", defaults.AdminListen.ToString());
    }

    /// <summary>Servers that start at the same time choose from the same ports before any of them listens.</summary>
    [Fact]
    public void A_free_port_is_chosen_by_one_server_only()
    {
        var ports = Enumerable
            .Range(0, 100)
            .Select(_ => ServerOptionsRules.Resolve(Typed())!)
            .SelectMany(server =>
                (int[])[server.ApiPort, server.ExchangePort, server.AdminPort, server.SiloPort, server.GatewayPort]
            )
            .ToArray();
        Assert.Equal(500, ports.Distinct().Count());
    }

    [Fact]
    public void All_errors_are_reported_together()
    {
        var configuration = Typed(
            ("role", "boss"),
            ("name", "No!"),
            ("devices", "tpu:1"),
            ("api_port", "99999"),
            ("redis_user", "me"),
            ("tokens", "/nowhere/tokens")
        );
        Assert.Null(ServerOptionsRules.Resolve(configuration));
        foreach (
            var part in (string[])
                [
                    "--role boss",
                    "--name No!",
                    "--devices tpu:1",
                    "--api-port 99999",
                    "--redis-user me",
                    "--tokens /nowhere/tokens",
                ]
        )
        {
            Assert.Contains(configuration.Errors, error => error.Contains(part, StringComparison.Ordinal));
        }
    }

    [Fact]
    public void Only_the_leader_of_a_job_opens_the_records_and_neither_works_without_TLS()
    {
        (string, string)[] job = [("job", "7"), ("devices", "cpu:0"), ("tls", _folder.Path)];
        Assert.True(
            ServerOptionsRules.Resolve(Typed(job)) is { IsLeader: true, OpensRecords: true, ApiAddress.Scheme: "http" }
        );
        var follower = ServerOptionsRules.Resolve(Typed([.. job, ("leader", "https://10.0.0.1:7401")]));
        Assert.True(follower is { IsLeader: false, OpensRecords: false, Records: "" });

        var plain = Typed([.. job[..2], ("leader", "http://10.0.0.1:7401")]);
        Assert.Null(ServerOptionsRules.Resolve(plain));
        Assert.Mentions(string.Join('\n', plain.Errors), "--job", "--tls", "--leader", "https://");
    }

    public void Dispose() => _folder.Dispose();

    private ServerConfiguration Typed(params (string Key, string Text)[] typed)
    {
        var all = typed.ToDictionary(one => one.Key, one => (string?)one.Text);
        foreach (var port in (string[])["api_port", "exchange_port", "admin_port", "silo_port", "gateway_port"])
        {
            all.TryAdd(port, "0");
        }

        all.TryAdd("records", Path.Combine(_folder.Path, "data"));
        all.TryAdd("results", Path.Combine(_folder.Path, "results"));
        return new ServerConfiguration(all, _noVariables);
    }
}
