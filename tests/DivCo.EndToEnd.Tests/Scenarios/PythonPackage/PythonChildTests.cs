namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the tests in tests/python that need only a child on a CPU, and no server.</summary>
public sealed class PythonChildTests
{
    [Fact]
    public async Task A_child_trains_ordinary_code_as_PyTorch_does_and_names_hidden_state()
    {
        TestPython.Require("numpy");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(
            scenario,
            "test_child.py",
            "OrdinaryCode",
            "HiddenState",
            "Warnings",
            "Forms",
            "OwnOptimizers"
        );
    }

    [Fact]
    public async Task A_child_skips_updates_that_are_not_finite_and_scales_losses_in_fp16()
    {
        TestPython.Require("numpy");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_skips.py", "OnCpu");
    }

    [Fact]
    public async Task A_child_copies_and_exchanges_no_more_than_it_must()
    {
        TestPython.Require("numpy");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_budgets.py", "OnCpu");
    }

    [Fact]
    public async Task A_child_finds_the_operator_and_the_line_that_made_a_NaN()
    {
        TestPython.Require("numpy");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_examination.py", "Examination");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_replacements_of_GPU_operators_have_the_derivatives_of_PyTorch()
    {
        TestPython.Require("numpy");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_replacements.py", "OnCpu");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Two_new_children_continue_ordinary_code_with_the_hash_of_one()
    {
        TestPython.Require("numpy");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_child.py", "OrdinaryCodeOnTwoWorkers");
    }
}
