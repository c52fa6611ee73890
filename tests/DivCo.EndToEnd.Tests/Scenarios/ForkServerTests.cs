namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>The processes in which a run's steps compute.</summary>
[Trait("processes", "own")]
public sealed class ForkServerTests
{
    /// <summary>Each child marks PyTorch. One that trains notes its id and its parent's; that of the check may not fit the first trial.</summary>
    private const string Script = """
        import ctypes, os, pathlib, signal, divco, torch

        def main():
            assert not hasattr(torch, "mark"), "another trial has used this Python"
            torch.mark = True
            G = torch.nn.Linear(32, 1)
            optimizer = torch.optim.Adam(G.parameters())

            def train_step(batch, step):
                if step == 3:
                    with open("children", "a") as file:
                        print(os.getpid(), os.getppid(), file=file)
                if step == 3 and os.path.exists("fault") and not os.path.exists("done"):
                    exec(pathlib.Path("fault").read_text())
                loss = G(batch["image"]).square().mean()
                loss.backward()
                optimizer.step()
                optimizer.zero_grad()
                return {"g": loss}

            return divco.Loop(train_step, [{"image": image} for image in torch.rand(64, 1, 32, 32)])
        """;

    [Fact]
    public async Task Each_trial_gets_a_new_child_but_PyTorch_is_imported_once()
    {
        await using var scenario = CreateScenario(trials: 2);
        (await scenario.Run("run", "sweep.yaml", "--devices", "cpu:1")).MustSucceed();

        var children = ReadChildren(scenario);
        Assert.Equal(2, children.DistinctBy(child => child.Id).Count());
        Assert.Single(children.DistinctBy(child => child.Parent));
        await Deadline.Until("the fork server to end", () => scenario.Processes.Named("divco-forks").Count == 0);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_child_outlives_its_fork_server_and_the_next_child_gets_another()
    {
        await using var scenario = CreateScenario(trials: 2);
        scenario.Write("fault", "open('done', 'w').close(); os.kill(os.getppid(), signal.SIGKILL)");
        (await scenario.Run("run", "sweep.yaml", "--devices", "cpu:1")).MustSucceed();

        // The proof of the last checkpoint calls the last step again.
        var children = ReadChildren(scenario).DistinctBy(child => child.Id);
        Assert.Equal([1, 1], children.CountBy(child => child.Parent).Select(parent => parent.Value));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_user_sees_the_signal_and_the_line_of_a_crash()
    {
        await using var scenario = CreateScenario(trials: 1);
        scenario.Write("fault", "ctypes.string_at(0)");
        var failed = await scenario.Run("run", "sweep.yaml", "--devices", "cpu:1");

        failed.MustEndWith(1);
        Assert.Mentions(failed.Output + failed.Errors, "signal 11", "train.py");
    }

    private static Scenario CreateScenario(int trials)
    {
        TestPython.Require("torch");
        var scenario = new Scenario { Environment = { ["DIVCO_PYTHON"] = TestPython.Program } };
        scenario.Environment["DIVCO_CACHE"] = Path.Combine(scenario.Folder, "cache");
        scenario.Write("train.py", Script);
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 4, trials: trials));
        return scenario;
    }

    private static List<(string Id, string Parent)> ReadChildren(Scenario scenario) =>
        [
            .. from line in File.ReadLines(Path.Combine(scenario.Folder, "children"))
            let ids = line.Split(' ')
            select (ids[0], ids[1]),
        ];
}
