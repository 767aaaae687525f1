<?php

use Illuminate\Database\Migrations\Migration;
use Illuminate\Database\Schema\Blueprint;
use Illuminate\Support\Facades\Schema;

return new class extends Migration {
    public function up(): void
    {
        Schema::create('jobs', function (Blueprint $table) {
            $table->id();
            $table->string('queue');
            $table->text('payload');
            $table->integer('attempts');
            $table->integer('reserved_at')->nullable();
            $table->integer('available_at');
            $table->integer('created_at');
        });
        Schema::create('shipments', function (Blueprint $table) {
            $table->string('order');
            $table->integer('release');
        });
        Schema::create('orders', fn (Blueprint $table) => $table->string('order'));
        Schema::create('ticks', fn (Blueprint $table) => $table->string('minute'));
    }
};
