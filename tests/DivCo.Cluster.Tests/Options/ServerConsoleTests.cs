using System.Net.Sockets;
using DivCo.Board;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Logging.Console;
using Microsoft.Extensions.Options;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Options;

public sealed class ServerConsoleTests
{
    [Theory]
    [InlineData(100602, "")]
    [InlineData(100603, "warn: Orleans.Runtime.MembershipService.MembershipTableManager[100603] Silo a is away")]
    public void The_restart_of_a_server_is_not_logged_as_a_warning(int id, string line)
    {
        var written = Write(
            new ServerConsole.OneLine(TimeProvider.System),
            LogLevel.Warning,
            "Orleans.Runtime.MembershipService.MembershipTableManager",
            "Silo a is away",
            id: id
        );
        Assert.EndsWith(line, written, StringComparison.Ordinal);
        Assert.Equal(line.Length == 0, written.Length == 0);
    }

    [Fact]
    public void An_unreachable_server_gives_one_short_warning_of_Orleans_in_a_minute()
    {
        var time = new FakeTimeProvider();
        var console = new ServerConsole.OneLine(time);
        var refused = new ConnectionAbortedException(
            "Exception while sending message",
            new SocketException((int)SocketError.ConnectionRefused)
        );
        Assert.EndsWith(
            "warn: Orleans.Runtime.GrainDirectory.ClientDirectory[7] Cannot publish Connection refused",
            Write(console, refused)
        );
        for (var repeated = 0; repeated < 5; repeated++)
        {
            time.Advance(TimeSpan.FromSeconds(10));
            Assert.Equal("", Write(console, refused));
        }

        time.Advance(TimeSpan.FromSeconds(10));
        Assert.EndsWith("Connection refused (5 similar entries were left out)", Write(console, refused));
    }

    /// <summary>The exceptions of Orleans' Redis packages contain the original exception only as text.</summary>
    [Fact]
    public void An_absent_Redis_gives_warnings_too()
    {
        var absent = new Orleans.Reminders.Redis.RedisRemindersException("No connection is available");
        Assert.EndsWith(
            "warn: Orleans.Runtime.GrainDirectory.ClientDirectory[7] Cannot publish No connection is available",
            Write(new ServerConsole.OneLine(TimeProvider.System), absent)
        );
    }

    [Fact]
    public void Failed_writes_to_the_records_are_limited_like_other_entries_of_Orleans()
    {
        var console = new ServerConsole.OneLine(new FakeTimeProvider());
        var category = typeof(CheckedGrainStorage).FullName!;
        Assert.NotEqual("", Write(console, LogLevel.Error, category, "Error from storage provider"));
        Assert.Equal("", Write(console, LogLevel.Error, category, "Error from storage provider"));
    }

    [Fact]
    public void A_message_loses_the_stack_trace_that_Orleans_puts_into_it()
    {
        var written = Write(
            new ServerConsole.OneLine(TimeProvider.System),
            LogLevel.Warning,
            "DivCo.Cluster.Trials.DeviceAnnouncer",
            "Cannot send: Unable to connect to 127.0.0.1:1\n   at Orleans.Runtime.Connect()\n   at Orleans.Runtime.Send()"
        );
        Assert.EndsWith("Cannot send: Unable to connect to 127.0.0.1:1", written);
    }

    [Fact]
    public void Other_errors_of_Orleans_and_all_of_ours_keep_their_level_and_stack()
    {
        var console = new ServerConsole.OneLine(TimeProvider.System);
        var bug = new InvalidOperationException("a bug");
        for (var repeated = 0; repeated < 2; repeated++)
        {
            Assert.EndsWith(
                "fail: Orleans.Runtime.GrainDirectory.ClientDirectory[7] Cannot publish System.InvalidOperationException: a bug",
                Write(console, bug)
            );
            Assert.EndsWith(
                "fail: DivCo.Cluster.Trials.TrialGrain[7] Cannot publish System.TimeoutException: late",
                Write(
                    console,
                    LogLevel.Error,
                    "DivCo.Cluster.Trials.TrialGrain",
                    "Cannot publish",
                    new TimeoutException("late")
                )
            );
        }
    }

    [Theory]
    [InlineData("LogLevel:Other", "Trace", "Orleans.Runtime.Catalog", LogLevel.Warning)]
    [InlineData("LogLevel:Other", "Trace", "Orleans.Runtime.Silo", LogLevel.None)]
    [InlineData("LogLevel:Orleans", "Information", "Orleans.Runtime.Catalog", LogLevel.Information)]
    [InlineData("LogLevel:Orleans", "Information", "Orleans.Runtime.Silo", LogLevel.Information)]
    [InlineData("LogLevel:orleans.*", "Debug", "Orleans.Runtime.Silo", LogLevel.Debug)]
    [InlineData("LogLevel:Microsoft", "Debug", "Microsoft.Extensions.Diagnostics.HealthChecks", LogLevel.Debug)]
    [InlineData("LogLevel:Polly", "Warning", "Polly", LogLevel.Warning)]
    [InlineData("LogLevel:Default", "Debug", "DivCo.Cluster", LogLevel.Debug)]
    [InlineData("LogLevel:Default", "Debug", "Grpc", LogLevel.Warning)]
    [InlineData("LogLevel:Default", "Critical", "Grpc", LogLevel.Critical)]
    [InlineData("Console:LogLevel:Orleans", "Debug", "Orleans.Runtime.Silo", LogLevel.Debug)]
    public void The_configuration_comes_before_the_default_levels(
        string key,
        string value,
        string category,
        LogLevel least
    )
    {
        using var host = BuildHost(key, value);

        var log = host.Services.GetRequiredService<ILoggerFactory>().CreateLogger(category);

        Assert.Equal(least, Enum.GetValues<LogLevel>().FirstOrDefault(log.IsEnabled, LogLevel.None));
    }

    [Theory]
    [InlineData("Console:FormatterName", "json", "json")]
    [InlineData("Console:MaxQueueLength", "10", ServerConsole.OneLine.Named)]
    public void The_configuration_may_choose_the_format(string key, string value, string format)
    {
        using var host = BuildHost(key, value);

        var console = host.Services.GetRequiredService<IOptions<ConsoleLoggerOptions>>().Value;

        Assert.Equal((format, LogLevel.Trace), (console.FormatterName, console.LogToStandardErrorThreshold));
    }

    [Theory]
    [InlineData("Logging:LogLevel:Default", "Info", true)]
    [InlineData("Logging:Console:LogLevel:Orleans", "Warn", true)]
    [InlineData("Logging:LogLevel:Default", "information", false)]
    [InlineData("Logging:Console:FormatterName", "json", false)]
    public void An_unknown_level_is_named_by_its_variable(string key, string value, bool isUnknown)
    {
        var configuration = new ConfigurationBuilder().AddInMemoryCollection([new(key, value)]).Build();
        string[] expected = isUnknown ? [$"{key.Replace(":", "__", StringComparison.Ordinal)}={value}"] : [];

        Assert.Equal(expected, DefaultLogLevels.FindUnknownLevels(configuration).Select(error => error.Split(':')[0]));
    }

    private static IHost BuildHost(string key, string value)
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Configuration.AddInMemoryCollection([new($"Logging:{key}", value)]);
        builder.Services.AddSingleton(TimeProvider.System);
        builder.Logging.AddConfiguration(builder.Configuration.GetSection("Logging"));
        builder
            .Logging.AddServerConsole()
            .AddDefaultLevel("Orleans", LogLevel.Warning)
            .HideStartupErrors(isUp: () => false);
        return builder.Build();
    }

    private static string Write(ServerConsole.OneLine console, Exception exception) =>
        Write(console, LogLevel.Error, "Orleans.Runtime.GrainDirectory.ClientDirectory", "Cannot publish", exception);

    private static string Write(
        ServerConsole.OneLine console,
        LogLevel level,
        string category,
        string text,
        Exception? exception = null,
        int id = 7
    )
    {
        var entry = new LogEntry<string>(level, category, new EventId(id), text, exception, (state, _) => state);
        using var written = new StringWriter();
        console.Write(entry, null, written);
        return written.ToString().TrimEnd();
    }
}
