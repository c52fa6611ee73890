using System.Net.Sockets;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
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
