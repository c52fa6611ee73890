using DivCo.Formats;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// The test that a joining server has the results folder of the running ones, and no copy of it. The new server writes a file with a random name,
/// and the others look for it. Unlike the <see cref="RecordsIdentity"/>, no copy can have that file.
/// </summary>
internal sealed class SharedResults(RedisConnection redis, string cluster, string results, string silo)
{
    private const string Seen = "seen";

    /// <summary>The time for an answer. A running server looks once a second.</summary>
    private static readonly TimeSpan _patience = TimeSpan.FromSeconds(2.5);
    private static readonly TimeSpan _poll = TimeSpan.FromMilliseconds(100);

    private Task _answering = Task.CompletedTask;

    /// <summary>Has a field for each open question. Its value is empty, <see cref="Seen"/>, or the server that hasn't found the file.</summary>
    private string Key => $"{cluster}/{cluster}/joins";

    /// <summary>Asks the running servers. Without an answer, none runs, so there is nobody to disagree with.</summary>
    /// <exception cref="RedisException">They have another folder, or the file can't be written.</exception>
    public async Task Check()
    {
        var name = $"{Guid.NewGuid():N}";
        var path = new ResultsLayout(results).GetJoinNote(name);
        string? answer = "";
        try
        {
            AtomicFile.Write(path, "");
            await redis.Call(one => one.HashSetAsync(Key, name, ""));
            await redis.Call(one => one.KeyExpireAsync(Key, TimeSpan.FromMinutes(1)));
            for (var waited = TimeSpan.Zero; waited < _patience && answer != Seen; waited += _poll)
            {
                await Task.Delay(_poll);
                answer = await redis.Call(one => one.HashGetAsync(Key, name));
            }

            await redis.Call(one => one.HashDeleteAsync(Key, name));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return; // the server reports a full or read-only folder by itself
        }
        finally
        {
            Deletion.Delete(new WorkingFile(path));
        }

        if (answer is not (null or "" or Seen))
        {
            throw new RedisException(
                $"--results: {results} is a copy of this cluster's results folder, because {answer} doesn't see a new file in it; "
                    + "mount the shared folder there, or correct the path"
            );
        }
    }

    /// <summary>Answers the open questions in the background, because the results folder may hang.</summary>
    public void Answer()
    {
        if (_answering.IsCompleted)
        {
            _answering = Task.Run(AnswerAsync);
            _answering.Ignore();
        }
    }

    private async Task AnswerAsync()
    {
        foreach (var question in await redis.Call(one => one.HashGetAllAsync(Key)))
        {
            if (question.Value == Seen || !Guid.TryParseExact(question.Name.ToString(), "N", out var name))
            {
                continue;
            }

            // A server that has lost its own mount can't judge.
            var isSeen = File.Exists(new ResultsLayout(results).GetJoinNote($"{name:N}"));
            if (isSeen || (question.Value == "" && File.Exists(RecordsIdentity.MarkerPath(results, cluster))))
            {
                var answer = isSeen ? Seen : $"the server {silo} with {results}";
                await redis.Call(one => Replace(one, question, answer));
            }
        }
    }

    private Task<bool> Replace(IDatabase database, HashEntry question, string answer)
    {
        var change = database.CreateTransaction();
        change.AddCondition(Condition.HashEqual(Key, question.Name, question.Value));
        _ = change.HashSetAsync(Key, question.Name, answer);
        return change.ExecuteAsync();
    }
}
