namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of the tests in tests/python. The package drives the program that was built in this repository.</summary>
public sealed class PythonPackageTests
{
    [Fact]
    public async Task The_quick_start_of_the_README_runs_as_it_is_printed()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_guides.py", "Readme");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_guides_for_the_first_hour_run_as_they_are_printed()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_guides.py", "FirstHour");
    }

    [Fact]
    public async Task A_first_call_trains_own_networks()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_run.py", "FirstRun");
    }

    [Fact]
    public async Task Own_networks_become_the_recipe_of_their_task()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_own_networks.py", "Calls", "Settings", "PublishedGans");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Own_networks_train_like_their_recipe_with_any_number_of_workers()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_own_networks.py", "Trainings");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Any_network_is_converted_to_ONNX_with_free_sizes()
    {
        Python.Require("onnx", "onnxscript", "onnxruntime");
        await using var scenario = new Scenario();
        await Run(scenario, "test_onnx.py");
    }

    [Fact]
    public async Task The_public_names_of_the_package_are_those_of_a_list()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_surface.py");
    }

    [Fact]
    public async Task A_first_call_trains_an_own_step()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_step_results.py", "FirstStep");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Commands")]
    [InlineData("Searches")]
    [InlineData("HeldOutRows")]
    public async Task With_an_own_step(string tests)
    {
        Python.Require("pandas");
        await using var scenario = new Scenario();
        await Run(scenario, "test_step_results.py", tests);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Scores")]
    [InlineData("Labels")]
    [InlineData("Evaluations")]
    public async Task Built_in_tasks_and_Python_steps_have_one_judge(string tests)
    {
        Python.Require("pandas");
        await using var scenario = new Scenario();
        await Run(scenario, "test_judge.py", tests);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Files")]
    [InlineData("Notebooks")]
    public async Task A_bundle_has_the_code_of_its_step_and_changes_with_it(string tests)
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_bundles.py", tests);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Built_in_tasks_and_Python_steps_have_the_same_features()
    {
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_PYTHON"] = Python.Program;
        await Run(scenario, "test_both_ways.py");
    }

    [Fact]
    public async Task Each_field_that_can_name_a_file_is_tested_as_an_input()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_inputs.py", "Completeness");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Run")]
    [InlineData("Submit")]
    [InlineData("SubmitAndSend")]
    [InlineData("Python")]
    [InlineData("PythonAndSend")]
    public async Task A_changed_input_changes_the_result_or_is_refused(string tests)
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_inputs.py", tests);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Budgets")]
    [InlineData("Errors")]
    [InlineData("Tasks")]
    [InlineData("Interruptions")]
    public async Task On_this_machine(string tests)
    {
        Python.Require("pandas");
        await using var scenario = new Scenario();
        await Run(scenario, "test_run.py", tests);
    }

    [Fact]
    public async Task A_child_trains_ordinary_code_as_PyTorch_does_and_names_hidden_state()
    {
        Python.Require("numpy");
        await using var scenario = new Scenario();
        await Run(scenario, "test_child.py", "OrdinaryCode", "HiddenState", "Warnings", "Forms", "OwnOptimizers");
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_child_makes_samples_and_leaves_no_trace_in_its_training()
    {
        Python.Require("numpy");
        await using var scenario = new Scenario();
        await Run(scenario, "test_sampling.py", "Sessions");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Two_new_children_continue_ordinary_code_with_the_hash_of_one()
    {
        Python.Require("numpy");
        await using var scenario = new Scenario();
        await Run(scenario, "test_child.py", "OrdinaryCodeOnTwoWorkers");
    }

    [Theory]
    [InlineData("AgainstPyTorch")]
    public async Task An_own_step_trains_as_in_PyTorch(string tests)
    {
        await using var scenario = new Scenario();
        GivePyTorchOurKernels(scenario);
        await Run(scenario, "test_steps.py", tests);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("OwnData")]
    [InlineData("Settings")]
    public Task So_do_other_steps_and_settings(string tests) => An_own_step_trains_as_in_PyTorch(tests);

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Proofs")]
    [InlineData("Sources")]
    [InlineData("Faults")]
    [InlineData("Inexact")]
    public async Task A_step_that_fails_changes_or_hides_state_loses_no_work(string tests)
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_promise.py", tests);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_step_learns_from_any_data_with_one_hash_here_and_on_a_cluster()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_data.py", "Data");
    }

    /// <summary>The server is on this machine, but doesn't read its files for a token. So the images have to be sent.</summary>
    [Theory]
    [Trait("speed", "long")]
    [InlineData("test_run.py")]
    [InlineData("test_step_results.py")]
    public async Task On_a_cluster_with_TLS_and_a_token(string file)
    {
        Python.Require("pandas");
        await using var scenario = new Scenario();
        var tls = await scenario.Secure("submitter");
        scenario.Environment["DIVCO_PYTHON"] = Python.Program;
        await scenario.Server("only", options: ["--tls", tls, "--tokens", scenario.TokenFile(), "--allow-code"]);
        await Run(scenario, file, "Cluster");
    }

    [Theory]
    [InlineData("Losses")]
    [InlineData("Terms")]
    [InlineData("RecipeParts")]
    public async Task The_losses_of_the_package_are_those_of_their_papers(string tests)
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_losses.py", tests);
    }

    [Fact]
    public async Task Recipes_and_published_GANs_create_their_tensors_on_the_device_of_the_batch()
    {
        await using var scenario = new Scenario();
        await Run(scenario, "test_recipes.py", "Devices");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Libraries")]
    [InlineData("Lightning")]
    public async Task Steps_with_the_real_libraries_train_as_in_PyTorch_or_get_a_warning(string tests)
    {
        Python.Require("torchvision", "diffusers", "transformers", "peft", "lightning");
        await using var scenario = new Scenario();
        GivePyTorchOurKernels(scenario);
        await Run(scenario, "test_libraries.py", tests);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Recipes")]
    [InlineData("Papers")]
    public async Task Recipes_and_published_GANs_train_as_in_PyTorch(string tests)
    {
        await using var scenario = new Scenario();
        GivePyTorchOurKernels(scenario);
        await Run(scenario, "test_recipes.py", tests);
    }

    /// <summary>
    /// In tests, divco uses AVX2, and PyTorch would use AVX-512 where it can. The two round differently, which changes
    /// CycleGAN's gradients by 2.5e-4 within two steps. With the same kernels, they are equal.
    /// </summary>
    private static void GivePyTorchOurKernels(Scenario scenario)
    {
        scenario.Environment["ATEN_CPU_CAPABILITY"] = "avx2";
        scenario.Environment["MKL_CBWR"] = "AVX2";
        scenario.Environment["ONEDNN_MAX_CPU_ISA"] = "AVX2";
    }

    private static async Task Run(Scenario scenario, string file, params string[] tests)
    {
        Python.Require("torch", "safetensors", "PIL");
        var python = scenario.Start(
            "python",
            Python.Program,
            [Path.Combine(Installation.Repository, "tests/python", file), .. tests],
            null,
            new("PYTHONPATH", Installation.PythonPath),
            new("OMP_NUM_THREADS", "1")
        );
        Assert.True(await python.WaitForExit(6 * Deadline.Training) == 0, $"{python}");
        Assert.Equal("OK", python.Errors.Lines[^1]); // nothing was skipped
    }
}
